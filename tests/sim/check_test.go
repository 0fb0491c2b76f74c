package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// An entry is a record as it is stored. The checks derive it from the segment files alone.
type entry struct {
	offset  int64
	write   int  // its index in the history
	visible bool // it is outside a transaction, or a commit marker follows it
}

// checkLogs compares the disks of the stopped nodes with each other and with the history.
func (w *workloads) checkLogs() {
	logs := map[topicPartition][]entry{}
	shopLogs := map[topicPartition][]entry{}
	complete := map[topicPartition][]protocol.Batch{}
	byName := func(a, b topicPartition) int { return cmp.Compare(a.String(), b.String()) }
	all := slices.SortedFunc(maps.Keys(w.ends), byName)
	for _, tp := range all {
		batches, err := w.agreedLog(tp, partitionOf(w.final, tp).Replicas, w.ends[tp])
		if err == nil && slices.Contains(w.history.topics, tp.topic) {
			complete[tp] = batches
			logs[tp], err = entriesOf(batches)
			for _, r := range w.readers {
				err = cmp.Or(err, r.check(r.read[tp], logs[tp]))
			}
		} else if err == nil && slices.Contains(shopTopics, tp.topic) {
			shopLogs[tp], err = entriesOf(batches)
		}
		if err != nil {
			w.failf("%v: %v", tp, err)
			return
		}
	}
	visible, err := w.history.checkWrites(logs)
	if err == nil {
		err = w.history.checkTransactions(logs, visible)
	}
	if err == nil && w.on["bucket"] {
		err = w.checkBackups(complete, visible)
	}
	if err == nil && w.shop != nil {
		err = w.shop.db.check(shopLogs)
	}
	if err != nil {
		w.failf("%v", err)
		return
	}
	for _, tp := range all {
		if slices.Contains(w.lossyTopics, tp.topic) {
			err := w.checkView(tp, w.views[tp], visible)
			for _, r := range w.readers {
				err = cmp.Or(err, r.checkSubset(r.read[tp], visible))
			}
			if err != nil {
				w.failf("%v: %v", tp, err)
			}
		}
	}
}

// agreedLog returns the batches below the high watermark, which must be the same on all replicas.
// Replicas remove records independently, so a lossy log is compared by the headers that remain.
func (s *sim) agreedLog(
	tp topicPartition, replicas []int32, end int64,
) (agreed []protocol.Batch, err error) {
	compacted := s.compacted(tp)
	seen := map[int64]protocol.Batch{}
	for _, n := range s.nodes() {
		batches, found := s.readLog(n.process.Load().disk, tp)
		switch assigned := slices.Contains(replicas, int32(n.id)); {
		case found && !assigned:
			return nil, fmt.Errorf("node %d has a leftover copy beside %v", n.id, replicas)
		case !found && assigned && end > 0: // an empty replica may have no directory yet
			return nil, fmt.Errorf("node %d lacks its replica", n.id)
		case !found:
			continue
		case s.tiered(tp.topic):
			batches, err = s.withTier(tp, batches)
			if err != nil {
				return nil, fmt.Errorf("node %d: %w", n.id, err)
			}
		}
		batches = slices.DeleteFunc(batches, func(b protocol.Batch) bool {
			return b.Header().BaseOffset >= end
		})
		next := int64(0)
		epoch := int32(0)
		if tp.trimmed() || tp == limited {
			next = end
			if len(batches) > 0 {
				next = batches[0].Header().BaseOffset
			}
		}
		for _, b := range batches {
			h := b.Header()
			if h.BaseOffset < next || h.BaseOffset > next && !compacted || h.LeaderEpoch < epoch {
				return nil, fmt.Errorf("node %d has %s at offset %d, epoch %d",
					n.id, describeBatch(b), next, epoch)
			}
			next = h.LastOffset() + 1
			epoch = h.LeaderEpoch
			other := seen[h.BaseOffset]
			if other != nil && !bytes.Equal(b, other) &&
				(!compacted || describeBatch(b) != describeBatch(other)) {
				return nil, fmt.Errorf("node %d has %s, another replica has %s",
					n.id, describeBatch(b), describeBatch(other))
			}
			seen[h.BaseOffset] = b
		}
		if next != end {
			return nil, fmt.Errorf("node %d ends at %d, the high watermark is %d", n.id, next, end)
		}
		agreed = batches
	}
	return agreed, nil
}

func (s *sim) readLog(disk *vfs.Mem, tp topicPartition) (batches []protocol.Batch, found bool) {
	for _, dir := range s.logDirs() {
		dir = path.Join(dir, tp.String())
		if _, err := disk.Stat(dir); err == nil {
			found = true
		}
		for _, name := range segmentFiles(disk, dir) {
			data, _ := vfs.ReadFile(disk, name, 1<<30)
			batches = append(batches, splitBatches(data)...)
		}
	}
	return batches, found
}

func entriesOf(batches []protocol.Batch) (entries []entry, err error) {
	open := map[int64][]int{} // indexes into entries, by producer id
	for _, b := range batches {
		h := b.Header()
		if h.Control() {
			marker, _, err := controlmarkers.Decode(b)
			if err != nil {
				return nil, err
			}
			for _, i := range open[h.ProducerID] {
				entries[i].visible = marker.Commit
			}
			delete(open, h.ProducerID)
			continue
		}
		p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{},
			&kmsg.FetchResponseTopicPartition{RecordBatches: b}, kgo.DefaultDecompressor(), nil)
		if p.Err != nil {
			return nil, p.Err
		}
		for _, r := range p.Records {
			if h.Transactional() {
				open[h.ProducerID] = append(open[h.ProducerID], len(entries))
			}
			entries = append(entries, entry{r.Offset, writeOf(r), !h.Transactional()})
		}
	}
	if len(open) > 0 {
		return nil, fmt.Errorf("producers %v have no marker", slices.Sorted(maps.Keys(open)))
	}
	return entries, nil
}

func writeOf(r *kgo.Record) int {
	index, _ := strconv.Atoi(string(r.Headers[0].Value))
	return index
}

// check returns an error unless the reader has read exactly what its isolation level shows.
func (r *reader) check(read []*kgo.Record, log []entry) error {
	read = slices.DeleteFunc(read, func(r *kgo.Record) bool { return r.Attrs.IsControl() })
	for _, e := range log {
		here := len(read) > 0 && read[0].Offset == e.offset
		switch want := e.visible || !r.committedOnly; {
		case here && !want:
			return fmt.Errorf("%s has read the aborted offset %d", r.name, e.offset)
		case here && writeOf(read[0]) != e.write:
			return fmt.Errorf("%s has read record %d at offset %d, the log has record %d",
				r.name, writeOf(read[0]), e.offset, e.write)
		case here:
			read = read[1:]
		case want:
			return fmt.Errorf("%s has skipped offset %d", r.name, e.offset)
		}
	}
	if len(read) > 0 {
		return fmt.Errorf("%s has read offset %d, which is not in the log", r.name, read[0].Offset)
	}
	return nil
}

// checkSubset is like check for a log that has lost records.
func (r *reader) checkSubset(read []*kgo.Record, visible []bool) error {
	for _, record := range read {
		if record.Attrs.IsControl() || string(record.Key) == fillerKey {
			continue
		}
		i := writeOf(record)
		if at := r.history.writes[i].offset; at >= 0 && at != record.Offset {
			return fmt.Errorf("%s has read record %d at %d, not %d", r.name, i, record.Offset, at)
		}
		if r.committedOnly && !visible[i] {
			return fmt.Errorf("%s has read the aborted offset %d", r.name, record.Offset)
		}
	}
	return nil
}

// checkWrites checks that each record is stored at most once and in its producer's order, and each
// acknowledged one at its offset. It returns which records are visible.
func (h *history) checkWrites(logs map[topicPartition][]entry) (visible []bool, err error) {
	visible = make([]bool, len(h.writes))
	offsets := slices.Repeat([]int64{-1}, len(h.writes))
	for tp, log := range logs {
		last := map[string]int{}
		for _, e := range log {
			w := h.writes[e.write]
			if w.to != tp || offsets[e.write] >= 0 || e.write < last[w.producer] {
				return nil, fmt.Errorf("%v: record %d of %s at %d is duplicated or out of order",
					tp, e.write, w.producer, e.offset)
			}
			offsets[e.write] = e.offset
			visible[e.write] = e.visible
			last[w.producer] = e.write
		}
	}
	for i, w := range h.writes {
		if _, kept := logs[w.to]; kept && w.offset >= 0 && w.offset != offsets[i] {
			return nil, fmt.Errorf("%v: record %d of %s was acknowledged at offset %d and is at %d",
				w.to, i, w.producer, w.offset, offsets[i])
		}
	}
	return visible, nil
}

// checkTransactions checks that the records and the offset of each transaction are visible
// together or not at all, in accordance with what its producer was told.
// It completes visible for the writes to lossy topics, which share the fate of their transaction.
func (h *history) checkTransactions(logs map[topicPartition][]entry, visible []bool) error {
	shown := map[*txn][]topicPartition{}
	hidden := map[*txn][]topicPartition{}
	for i, w := range h.writes {
		if _, kept := logs[w.to]; !kept {
			visible[i] = w.txn == nil || shown[w.txn] != nil // its first write is in logs
		} else if visible[i] {
			shown[w.txn] = append(shown[w.txn], w.to)
		} else {
			hidden[w.txn] = append(hidden[w.txn], w.to)
		}
	}
	offsets := map[string]int64{}
	for _, t := range h.txns {
		switch {
		case shown[t] != nil && hidden[t] != nil:
			return fmt.Errorf("%v is torn: visible in %v, not in %v", t, shown[t], hidden[t])
		case t.outcome == committed && hidden[t] != nil:
			return fmt.Errorf("%v has committed but is not visible in %v", t, hidden[t])
		case t.outcome == aborted && shown[t] != nil:
			return fmt.Errorf("%v has not committed but is visible in %v", t, shown[t])
		case t.offsets && shown[t] != nil:
			offsets[t.id] = t.number
		}
		if want := cmp.Or(offsets[t.id], -1); t.fetched != notFetched && t.fetched != want {
			return fmt.Errorf("the group's offset after %v is %d, want %d", t, t.fetched, want)
		}
	}
	return nil
}
