package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const revivedTopic = "revived"

// A revival is the restore of a topic into the running cluster.
type revival struct {
	id   [16]byte
	logs []revivedLog // by partition
}

type revivedLog struct {
	start, end int64
	committed  []entry
}

// reviveTopic restores a topic under another name during the faults.
func (w *workloads) reviveTopic() {
	rng := w.namedStream("revive")
	sleep(w.ctx, 3*time.Second+upTo(rng, faultTime*3/4))
	req := report.RestoreRequest{
		Topic: pick(rng, firstTopic, firstTopic, "t1"), As: revivedTopic,
		SkipOffsets: pick[int32](rng, 0, 0, 1000),
		Configs:     map[string]string{"retention.ms": "-1", "retention.bytes": "-1"},
	}
	for !w.draining.Load() && sleep(w.ctx, 200*time.Millisecond) {
		var r report.TopicRestore
		var err error
		if restores := w.image().Restores(); len(restores) > 0 { // the answer may have been lost
			r = restores[0]
		} else {
			r, err = survey.RestoreTopic(w.ctx, w.via(w.anyBroker(rng)), req)
		}
		w.trace.notef("restoring %s from %s: %v", req.Topic, r.Backup, err)
		if err == nil && w.noteRevival(r, rng) {
			w.killRestoringLeader(r, rng)
			return
		}
	}
}

// killRestoringLeader lets another replica continue in the middle of a log.
func (w *workloads) killRestoringLeader(r report.TopicRestore, rng *rand.Rand) {
	for range 100 {
		restore := w.image().Restoring(r.TopicID)
		if restore != nil && restore.Phase == report.RestoringRecords {
			break
		}
		sleep(w.ctx, 10*time.Millisecond)
	}
	sleep(w.ctx, upTo(rng, 100*time.Millisecond))
	t := w.image().TopicByID(r.TopicID)
	// While the operator rests, another fault may have taken the only other complete copy.
	if t == nil || !w.on["kill"] || w.on["lasting"] || w.resting.Load() > 0 ||
		time.Since(w.trace.start) > faultTime {
		return
	}
	if leader := pick(rng, t.Partitions...).Leader; leader >= 0 {
		w.trace.notef("fault: node %d is killed during a restore", leader)
		w.node(leader).process.Load().end(ending{downtime: w.downFor(time.Second)})
	}
}

// noteRevival reads what the topic must get. It deletes a topic whose backup has expired during a
// slow request, and reports false.
func (w *workloads) noteRevival(r report.TopicRestore, rng *rand.Rand) bool {
	store := w.bucket.store()
	store.FS = w.bucket.disk.Clone()
	source, err := bucket.OpenSource(w.ctx, store, bucket.Backup{Key: r.Backup}, bucket.Watcher{})
	if err != nil || time.Since(r.Time) >= w.bucket.retention && w.isSuperseded(r.Time) {
		_, _ = ask[*kmsg.DeleteTopicsResponse](w.sim, w.anyBroker(rng), &kmsg.DeleteTopicsRequest{
			Version: 6, TimeoutMillis: 300,
			Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: r.TopicID}},
		})
		return false
	}
	v := &revival{id: r.TopicID}
	for i := range r.Partitions {
		l := source.LogOf(bucket.LogID{Topic: r.SourceID, Partition: i})
		var batches []protocol.Batch
		b := bucket.NewBuilder(l.Start, func(run []byte) error {
			batches = append(batches, splitBatches(append([]byte{}, run...))...)
			return nil
		})
		var entries []entry
		err = source.Build(w.ctx, l, b, nil)
		if err == nil && b.End(l.End, 0, 0) == nil {
			entries, err = entriesOf(batches)
		}
		if err != nil {
			w.failf("the backup of %s-%d: %v", r.Source, i, err)
		}
		log := revivedLog{start: l.Start, end: l.End + int64(r.SkipOffsets)}
		for _, e := range entries {
			if e.visible && e.offset >= l.Start {
				log.committed = append(log.committed, e)
			}
		}
		v.logs = append(v.logs, log)
	}
	w.bucket.revival.Store(v)
	return true
}

// isSuperseded reports whether a backup has been followed by another for half of the retention.
func (w *workloads) isSuperseded(backup time.Time) bool {
	for _, e := range w.bucket.ledger.live() {
		if b := e.state.Backup; b != nil && b.Time.After(backup) &&
			time.Since(b.Time) > w.bucket.retention/2 {
			return true
		}
	}
	return false
}

// settleRevival waits for the restore, and deletes a topic that no check knows.
func (w *workloads) settleRevival() {
	w.eventually("the restored topic is complete", func() error {
		im := w.image()
		t := im.Topic(revivedTopic)
		v := w.bucket.revival.Load()
		switch {
		case t == nil && v == nil:
			return nil
		case t == nil:
			return fmt.Errorf("%s is gone", revivedTopic)
		case v == nil || v.id != t.ID:
			_, err := ask[*kmsg.DeleteTopicsResponse](w.sim, w.firstBroker(),
				&kmsg.DeleteTopicsRequest{
					Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: t.ID}},
					TimeoutMillis: 300,
				})
			return fmt.Errorf("a late request has created it (%v)", err)
		case im.Restoring(t.ID) != nil:
			return fmt.Errorf("it is in the phase %s", im.Restoring(t.ID).Phase)
		}
		return w.checkRevival(t, v)
	})
}

func (w *workloads) checkRevival(t *cluster.Topic, v *revival) error {
	for i, want := range v.logs {
		tp := topicPartition{revivedTopic, int32(i)}
		got, err := w.view(int(t.Partitions[i].Leader), tp, want.start)
		if err == nil && got.stable < want.end {
			err = fmt.Errorf("it is stable up to %d of %d", got.stable, want.end)
		}
		var entries []entry
		for _, r := range got.records {
			entries = append(entries, entry{r.Offset, writeOf(r), true})
		}
		if err == nil {
			err = difference("{offset record}", entries, want.committed)
		}
		if err != nil {
			return fmt.Errorf("%v: %w", tp, err)
		}
	}
	return nil
}
