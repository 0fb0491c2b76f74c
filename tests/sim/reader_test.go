package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A reader consumes the topics that keep their start from there, markers included.
type reader struct {
	*worker
	committedOnly bool
	client        *kgo.Client

	mu   sync.Mutex
	read map[topicPartition][]*kgo.Record
}

func (w *workloads) newReader(level kgo.IsolationLevel, delay time.Duration) *reader {
	r := &reader{committedOnly: level == kgo.ReadCommitted()}
	r.read = map[topicPartition][]*kgo.Record{}
	r.worker = w.newWorker(fmt.Sprint("reader-committed-", r.committedOnly))
	// Rack 0 has no node, so that reader fetches from leaders.
	r.client = r.newClient(
		kgo.ConsumeTopics(firstTopic), kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxWait(time.Second),
		kgo.Rack(fmt.Sprint("rack", r.rng.IntN(2)*r.rng.IntN(len(w.nodes())+1))),
		kgo.RecheckPreferredReplicaInterval(5*time.Second))
	if w.on["compaction"] {
		r.client.AddConsumeTopics(keyedTopic)
	}
	w.running.Go(func() { r.run(delay) })
	return r
}

func (r *reader) run(delay time.Duration) {
	defer r.client.Close()
	pause := 600 * time.Millisecond
	if delay > 0 && sleep(r.ctx, delay) {
		pause /= 4 // a fetch from the tier has one small segment
	}
	for sleep(r.ctx, upTo(r.rng, pause)) {
		fetches := r.client.PollFetches(r.ctx)
		fetches.EachError(func(topic string, partition int32, err error) {
			if loss, lost := errors.AsType[*kgo.ErrDataLoss](err); lost && !r.lowersEpoch(loss) {
				r.failf("%s: %v", r.name, err)
			}
			r.tolerate(fmt.Sprint("Fetch of ", topicPartition{topic, partition}), err)
		})
		r.mu.Lock()
		fetches.EachRecord(func(record *kgo.Record) {
			tp := topicPartition{record.Topic, record.Partition}
			r.read[tp] = append(r.read[tp], record)
		})
		r.mu.Unlock()
	}
}

// lowersEpoch reports whether franz-go has taken an older epoch for that of its last record. It
// adopts the answer of a leader in whose copy compaction has left nothing of the right one.
func (r *reader) lowersEpoch(loss *kgo.ErrDataLoss) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	read := r.read[topicPartition{loss.Topic, loss.Partition}]
	return loss.Topic == keyedTopic && len(read) > 0 &&
		read[len(read)-1].LeaderEpoch > loss.ConsumedToEpoch
}

// caughtUp returns an error unless the reader has reached the ends. Every log ends with a marker
// or a plain record, which both isolation levels return.
func (r *reader) caughtUp(ends map[topicPartition]int64) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tp, end := range ends {
		next := int64(0)
		if read := r.read[tp]; len(read) > 0 {
			next = read[len(read)-1].Offset + 1
		}
		if next < end && slices.Contains(r.history.topics, tp.topic) {
			err = cmp.Or(err, fmt.Errorf("%s is at %d of %d in %v", r.name, next, end, tp))
		}
	}
	return err
}

// offsets returns the offsets of the records that the reader has read, by partition.
func (r *reader) offsets(topic string) map[int32][]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	offsets := map[int32][]int64{}
	for p := range int32(partitions) {
		for _, record := range r.read[topicPartition{topic, p}] {
			if !record.Attrs.IsControl() {
				offsets[p] = append(offsets[p], record.Offset)
			}
		}
	}
	return offsets
}
