package partition

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/partition/internal/offsetmap"
	"oncelog/protocol"
)

// A reader reaches the high watermark even if compaction has removed every record and the active
// segment is empty.
func TestLastOffsetStaysReachable(t *testing.T) {
	n := open(t, vfs.NewMem(), compactedTopic(t, 600, "delete.retention.ms", "0"))
	p := n.lead()
	for range 20 {
		mustProduce(t, p, spec{keys: []string{"key"}})
	}
	_, err := p.Append(AppendRequest{Batch: tombstone(t, "key"), ExpectEpoch: -1, Now: start})
	if err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	err = p.rollLocked(start)
	p.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		if !n.clean(p, start.Add(time.Duration(i)*time.Second)) && i == 0 {
			t.Fatal("not dirty")
		}
		p.cleaning.markCleaned(0) // make the whole log dirty again
	}
	list, position := consume(t, p, ReadCommitted)
	if len(list) != 0 || position != 21 {
		t.Errorf("%v, position %d", list, position)
	}
	if p.Size() != protocol.BatchHeaderLen {
		t.Errorf("%d bytes", p.Size())
	}
}

func tombstone(t *testing.T, key string) protocol.Batch {
	t.Helper()
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseTimestamp: start.UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	},
		[]protocol.Record{{Key: []byte(key)}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The markers of an expired producer are eventually removed, and no older snapshot reopens their
// transactions.
func TestMarkersOfExpiredProducersAreRemoved(t *testing.T) {
	for _, commit := range []bool{true, false} {
		disk := vfs.NewMem()
		n := open(t, disk,
			compactedTopic(t, 600, "delete.retention.ms", "0", "min.cleanable.dirty.ratio", "0"))
		p := n.lead()
		mustProduce(t, p, spec{keys: []string{"first"}})
		r := spec{pid: 5, txn: true, keys: []string{"key"}}
		if _, err := produce(t, p, r); err != nil {
			t.Fatal(err)
		}
		// Write a snapshot during the transaction, at a segment that will not be merged into the
		// previous one.
		for i := range 12 {
			if _, err := produce(t, p, spec{keys: []string{fmt.Sprint("other ", i)}}); err != nil {
				t.Fatal(err)
			}
		}
		marker := endTxn(t, p, 5, 0, commit)
		for range 12 {
			mustProduce(t, p, spec{keys: []string{"key"}})
		}
		p.mu.Lock()
		p.producers.table.Expire(start.UnixMilli()+1, 1)
		p.mu.Unlock()
		for i := range 4 {
			n.clean(p, start.Add(time.Duration(i)*time.Second))
			p.cleaning.markCleaned(0)
		}
		for b, err := range p.Batches(0) {
			if err != nil || b.Header().BaseOffset == marker {
				t.Fatalf("the marker is still there: %+v, %v", b.Header(), err)
			}
		}
		n.close()
		if p.producers.snapshots.offsets[0] > marker {
			t.Fatalf("no snapshot below the marker: %v", p.producers.snapshots.offsets)
		}
		for _, offset := range p.producers.snapshots.offsets[1:] {
			must(t, disk.Remove(p.path(offset, log.ExtSnapshot)))
		}
		n = open(t, disk, n.topic)
		p = n.lead()
		if o := p.Offsets(); o.LSO != o.HW {
			t.Errorf("commit %v: the partition waits at %d for a removed marker; %+v",
				commit, o.LSO, o)
		}
		if _, err := p.Producers(); err != nil {
			t.Fatal(err)
		}
	}
}

// Neither Delete nor Close waits for a throttled compaction to finish.
func TestDeleteEndsCleaning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, []string{"log.cleaner.io.max.bytes.per.second=10"})
		p := n.lead()
		for i := range 30 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(20 * time.Second)
		must(t, n.Delete("t", 0))
		again, err := n.Create("t", protocol.UUID{2}, 0, n.topic, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		mustLead(t, again, 0)
		for i := range 30 {
			put(t, again, "key", fmt.Sprint(i))
		}
		wait(time.Hour)
		for _, name := range listDir(t, n.fsys.(*vfs.Mem), "/data/t-0") {
			if strings.HasSuffix(name, ".cleaned") && n.cleanings() == 0 && again.Err() != nil {
				t.Error(name)
			}
		}
		begun := time.Now()
		must(t, n.Close())
		if time.Since(begun) > time.Second {
			t.Error("the stop waited for the cleaner")
		}
		if strings.Contains(n.logs.String(), "cannot be cleaned") ||
			strings.Contains(n.logs.String(), "offline") {
			t.Error(n.logs)
		}
	})
}

// If the keys of one segment overflow the offset map, each compaction continues where the previous
// one stopped, and nothing is lost.
func TestSmallMapCleansInParts(t *testing.T) {
	const (
		keys     = 2*offsetmap.MinKeys + offsetmap.MinKeys/2
		perBatch = 50
	)
	n := open(t, vfs.NewMem(),
		topicConfig(t, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0"))
	n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=0", "log.cleaner.dedupe.buffer.size=1"))
	p := n.lead()
	for i := 0; i < 2*keys; i += perBatch {
		s := spec{value: fmt.Sprint(i / keys)}
		for k := range perBatch {
			s.keys = append(s.keys, fmt.Sprint("key ", (i+k)%keys))
		}
		mustProduce(t, p, s)
	}
	p.mu.Lock()
	err := p.rollLocked(start)
	p.mu.Unlock()
	if err != nil || len(p.log.Segments()) != 2 {
		t.Fatal(p.log.Segments(), err)
	}
	rounds := 0
	before := int64(0)
	for n.clean(p, start.Add(time.Second)) {
		rounds++
		list, position := consume(t, p, ReadCommitted)
		last := map[string]int64{}
		for _, r := range list {
			last[r.key] = r.offset
		}
		for k := range int64(keys) {
			if got := last[fmt.Sprint("key ", k)]; got != keys+k {
				t.Fatalf("round %d: the last record of key %d is at %d", rounds, k, got)
			}
		}
		cleaned, _ := p.cleaning.checkpoint()
		if cleaned <= before || cleaned > before+offsetmap.MinKeys || position != 2*keys {
			t.Fatalf("round %d: clean up to %d, %d before; read up to %d",
				rounds, cleaned, before, position)
		}
		if want := 2*keys - min(max(0, int(cleaned)-keys), keys); len(list) != want {
			t.Fatalf("round %d, clean up to %d: %d records, want %d",
				rounds, cleaned, len(list), want)
		}
		before = cleaned
	}
	if rounds != 2*keys/offsetmap.MinKeys || before != 2*keys {
		t.Errorf("%d rounds, clean up to %d", rounds, before)
	}
}

// A new copy of a compacted log recognizes every retry, whichever uncommitted batches it loses.
func TestCompactionKeepsTheProducerWindow(t *testing.T) {
	const committed = 30
	for uncommitted := range int32(6) {
		synctest.Test(t, func(t *testing.T) {
			leader, replica, _ := compactedReplicas(t)
			batch := func(seq int32) spec { return spec{pid: 7, seq: seq, keys: []string{"k"}} }
			for seq := range int32(committed) {
				mustAppend(t, leader.Partition, batch(seq))
			}
			leader.put(t, "k", "a", "b")
			end := leader.log.End()
			leadWithISR(t, leader.Partition, 2, 1, 2)
			for seq := range uncommitted {
				mustAppend(t, leader.Partition, batch(committed+seq))
			}
			leader.compactFully(t, start)
			for b := range leader.log.Batches(0) {
				if h := b.Header(); h.ProducerID == 7 && h.BaseSequence < committed-5 {
					t.Errorf("%d uncommitted: sequence %d stays", uncommitted, h.BaseSequence)
				}
			}
			if uncommitted > 0 {
				must(t, follow(t, leader.Partition, 3).Truncate(end, start))
			}
			leadWithISR(t, leader.Partition, 4, 1)
			replica.catchUp(t, leader.Partition)
			leadWithISR(t, replica.Partition, 5, 1)
			for seq := min(committed+uncommitted-5, committed-1); seq < committed; seq++ {
				mustAppend(t, replica.Partition, batch(seq))
			}
			if got := replica.log.End(); got != end {
				t.Errorf("%d uncommitted: the end moved from %d to %d", uncommitted, end, got)
			}
		})
	}
}
