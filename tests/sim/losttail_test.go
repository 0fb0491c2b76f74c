package sim

import (
	"bytes"
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
)

const wholeValue = "whole" // of the transaction that follows the loss

// loseTail puts the source back, which loses only records that the mirror has sampled and not
// copied. A transaction gets their offsets, and the source ends at about the next consistent point.
func (x *takeover) loseTail() {
	const stall = 12 * time.Second
	x.filling()
	writer := x.newWorker(wholeValue)
	x.isolateSource(writer.stack.host)
	sleep(x.ctx, 4*time.Second)
	x.awaitCutAfter(time.Now())
	resumed := time.Now().Add(stall)
	x.net.add(rule{
		matches: func(r route) bool { return onLink(r) && r.key == kmsg.Fetch },
		stall:   true, until: resumed,
	})
	disks, im := x.snapshotSource()
	if !x.writeToAll(erasTopic, "lost", 2) {
		return
	}
	sleep(x.ctx, 2*time.Second)
	x.trace.notef("the source is put back")
	if !x.restartSource(disks, im) || !x.commitToBoth(writer) ||
		!x.writeToAll(erasTopic, "new", 2) {
		return
	}
	sleep(x.ctx, time.Until(resumed))
	x.awaitCutAfter(resumed.Add(-stall))
	x.lastChecks = append(x.lastChecks, func() {
		first := x.hasCommitted(topicPartition{erasTopic, 0})
		second := x.hasCommitted(topicPartition{droppedTopic, 0})
		if first != second && !x.cut.IsZero() {
			x.failf("a transaction is torn: in %s: %t, in %s: %t", erasTopic, first, droppedTopic,
				second)
		}
	})
}

// awaitCutAfter returns soon after the mirror has a later consistent point.
func (x *takeover) awaitCutAfter(t time.Time) {
	for end := time.Now().Add(maxWait); !passed(end) && sleep(x.ctx, 100*time.Millisecond); {
		if m, _ := x.status(); m.Cut.After(t) {
			return
		}
	}
}

// commitToBoth writes one transaction to the first partitions of two topics of the source.
func (x *takeover) commitToBoth(writer *worker) bool {
	cl, err := kgo.NewClient(append(writer.commonOptions(),
		kgo.SeedBrokers(x.source.addresses()...), kgo.TransactionalID(wholeValue),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		panic(err)
	}
	defer cl.Close()
	return x.source.eventually("a transaction commits", func() error {
		first := &kgo.Record{Topic: erasTopic, Value: []byte(wholeValue)}
		second := &kgo.Record{Topic: droppedTopic, Value: []byte(wholeValue)}
		return cmp.Or(cl.BeginTransaction(), cl.ProduceSync(x.ctx, first, second).FirstErr(),
			cl.EndTransaction(x.ctx, kgo.TryCommit))
	})
}

// hasCommitted reports whether the mirror's leader has that transaction's record and commit marker.
func (x *takeover) hasCommitted(tp topicPartition) bool {
	leader := partitionOf(x.image(), tp).Leader
	batches, _ := x.readLog(x.node(leader).process.Load().disk, tp)
	written := false
	for _, b := range batches {
		written = written || bytes.Contains(b, []byte(wholeValue))
		if h := b.Header(); written && h.Control() {
			marker, _, _ := controlmarkers.Decode(b)
			return marker.Commit
		}
	}
	return false
}
