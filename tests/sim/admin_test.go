package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// An admin repeats one operation from the operator's host, each time through a random broker.
type admin struct {
	*workloads
	rng *rand.Rand
}

func (w *workloads) startAdmins() {
	every := func(name string, on bool, most time.Duration, do func(a admin, node int) error) {
		if !on {
			return
		}
		a := admin{w, w.namedStream("admin " + name)}
		w.spawn(func() {
			for sleep(w.ctx, upTo(a.rng, most)) && !w.draining.Load() {
				if err := do(a, w.anyBroker(a.rng)); err != nil {
					w.trace.notef("%s: %v", name, err)
				}
			}
		})
	}
	every("filler", len(w.lossyTopics) > 0, 500*time.Millisecond, admin.fill)
	every("DeleteRecords", w.on["delete-records"], time.Second, admin.deleteRecords)
	every("configs", w.on["configs"], 2*time.Second, admin.changeConfig)
	every("moves", w.on["moves"], 3*time.Second, admin.move)
	every("elections", w.on["elections"], 3*time.Second, admin.elect)
	every("stale reads", w.on["stale-reads"], 150*time.Millisecond, admin.readLatest)
	every("ends", w.on["drop-tier"], 300*time.Millisecond, admin.readTrimmedEnd)
	every("inspection", w.on["inspection"], 500*time.Millisecond, admin.inspect)
	every("recreation", w.on["recreation"], 500*time.Millisecond, w.newRecreator().step)
	every("apply", w.on["apply"], time.Second, newDeclarer().step)
	w.startChanges()
}

// fill writes records that are not in the history to the partitions that node leads in its own
// view. They roll segments, and with acks=1 they give a deposed leader a tail that diverges.
func (a admin) fill(node int) error {
	r := protocol.Record{Key: []byte(fillerKey), Value: []byte{}}
	req := produceRequest(topicPartition{}, nil, a.now(), r)
	req.Acks = 1
	req.Topics = nil
	for _, topic := range a.lossyTopics {
		r.Value = []byte{}
		if a.on["budget"] && topic == trimmedTopic {
			r.Value = make([]byte, budget/64)
		}
		records := slices.Repeat([]protocol.Record{r}, 1+a.rng.IntN(3))
		t := produceRequest(topicPartition{topic, 0}, nil, a.now(), records...).Topics[0]
		t.Partitions = slices.Repeat(t.Partitions, partitions)
		for i := range t.Partitions {
			t.Partitions[i].Partition = int32(i)
		}
		req.Topics = append(req.Topics, t)
	}
	_, err := ask[*kmsg.ProduceResponse](a.sim, node, req)
	return err
}

// deleteRecords moves the start of the partitions that node leads to just below their ends.
func (a admin) deleteRecords(node int) (err error) {
	for index := range int32(partitions) {
		tp := topicPartition{trimmedTopic, index}
		end, err := a.latest(node, tp, 0)
		if err != nil || a.noDeletions.Load() {
			continue
		}
		offset := max(0, end-a.rng.Int64N(pick[int64](a.rng, 3, 20)))
		if err := a.trim(node, tp, offset); err != nil {
			return err
		}
	}
	return nil
}

func (s *sim) trim(node int, tp topicPartition, offset int64) error {
	s.history.locked(func() { s.history.deleted[tp] = max(s.history.deleted[tp], offset) })
	_, err := ask[*kmsg.DeleteRecordsResponse](s, node, &kmsg.DeleteRecordsRequest{
		Version: 2, TimeoutMillis: 200, Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: tp.topic,
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{
				{Partition: tp.partition, Offset: offset},
			},
		}},
	})
	return err
}

// changeConfig sets a config that leaves the guarantees as they are.
func (a admin) changeConfig(node int) error {
	kind := kmsg.ConfigResourceTypeTopic
	name := pick(a.rng, append(a.lossyTopics, firstTopic)...)
	choices := []string{
		fmt.Sprint("min.insync.replicas=", a.replicas(), ",", min(2, a.size)),
		"segment.ms=500,5000", "flush.ms=100,10000", "compression.type=lz4,producer",
		"message.timestamp.type=LogAppendTime,CreateTime", "index.interval.bytes=64,4096",
		"min.compaction.lag.ms=0,2000", "max.compaction.lag.ms=3000,60000",
	}
	if oneIn(a.rng, 4) {
		kind = kmsg.ConfigResourceTypeBroker
		name = ""
		choices = []string{"num.replica.fetchers=1,2", "log.cleaner.threads=1,2"}
	}
	key, values, _ := strings.Cut(pick(a.rng, choices[0], pick(a.rng, choices...)), "=")
	return a.setConfig(node, kind, name, key, pick(a.rng, strings.Split(values, ",")...))
}

func (a admin) move(node int) error {
	return a.alterLogDir(node, pick(a.rng, a.logDirs()...), somePartitions(a.rng)...)
}

// somePartitions returns one partition of each kind of topic. Not all of them exist.
func somePartitions(rng *rand.Rand) (some []topicPartition) {
	for _, topic := range []string{
		firstTopic, keyedTopic, trimmedTopic, cycledTopic,
		"__transaction_state", "__consumer_offsets",
	} {
		some = append(some, topicPartition{topic, rng.Int32N(partitions)})
	}
	return some
}

func (s *sim) alterLogDir(node int, path string, replicas ...topicPartition) error {
	dir := kmsg.AlterReplicaLogDirsRequestDir{Dir: path}
	for _, tp := range replicas {
		dir.Topics = append(dir.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{
			Topic: tp.topic, Partitions: []int32{tp.partition},
		})
	}
	_, err := ask[*kmsg.AlterReplicaLogDirsResponse](s, node, &kmsg.AlterReplicaLogDirsRequest{
		Version: 2, Dirs: []kmsg.AlterReplicaLogDirsRequestDir{dir},
	})
	return err
}

func (a admin) elect(node int) error {
	req := &kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 1000}
	if oneIn(a.rng, 2) { // only cycledTopic may lose records
		req.ElectionType = int8(a.rng.IntN(2))
		req.Topics = []kmsg.ElectLeadersRequestTopic{
			{Topic: cycledTopic, Partitions: []int32{0, 1}},
		}
	}
	_, err := ask[*kmsg.ElectLeadersResponse](a.sim, node, req)
	return err
}

// readLatest acts as a new consumer, which has no leader epoch. No node may tell it that the log
// ends before an acknowledged record.
func (a admin) readLatest(node int) error { return a.readEnd(node, firstTopic) }

func (a admin) readTrimmedEnd(node int) error { return a.readEnd(node, trimmedTopic) }

func (a admin) readEnd(node int, topic string) error {
	tp := topicPartition{topic, a.rng.Int32N(partitions)}
	end := int64(0)
	a.history.locked(func() { end = a.history.acknowledged[tp] })
	// A node that is cut off does not answer, and must not delay the next request.
	a.spawn(func() {
		if latest, err := a.latest(node, tp, 0); err == nil && latest < end {
			a.failf("node %d reports the latest offset %d of %v after %d was acknowledged",
				node, latest, tp, end-1)
		}
	})
	a.spawn(func() { // only a leader answers version 10
		if _, err := a.fetch(node, 10, tp, end); err == kerr.OffsetOutOfRange && !tp.trimmed() {
			a.failf("node %d reports that the committed offset %d of %v is out of range",
				node, end, tp)
		}
	})
	return nil
}
