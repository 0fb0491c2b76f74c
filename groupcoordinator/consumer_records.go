package groupcoordinator

import (
	"cmp"
	"slices"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/internal/flex"
)

const (
	keyConsumerPartitions = 4 // only Kafka 4.0 writes its value, which the hash has replaced
	keyConsumerRegex      = 16
)

var consumerTypes = recordTypes{
	kind: kindConsumer, epoch: 3, member: 5, targetEpoch: 6, target: 7, current: 8,
	stable: consumerStable,
}

// unknownEpoch stands for the assignment epochs that Kafka did not store before KIP-1251, until
// replay replaces them with the member's epoch.
const unknownEpoch = -1

func (g *consumerGroup) replay(keyType int16, name string, r *flex.Reader) {
	g.memberSet.replay(keyType, name, r)
	switch {
	case keyType == keyConsumerRegex && r == nil:
		delete(g.resolved, name)
		delete(g.lookups, name)
		g.checked = -1
	case keyType == keyConsumerRegex:
		g.resolved[name] = readResolvedRegex(r)
		g.checked = -1
	case keyType == g.types.member:
		g.checked = -1
	case keyType == g.types.current && r != nil:
		mem := g.members[name]
		for _, h := range [...]holdings{mem.current.assigned, mem.current.revoking} {
			for _, partitions := range h {
				for i := range partitions {
					if partitions[i].epoch == unknownEpoch {
						partitions[i].epoch = max(mem.epoch, 0)
					}
				}
			}
		}
	}
}

// tombstones implements modernGroup. Kafka requires this order.
func (g *consumerGroup) tombstones() (records []coordinator.KeyValue) {
	add := func(keyType int16, names ...string) {
		for _, name := range names {
			records = append(records, g.tombstone(keyType, name))
		}
	}
	ids := sortedKeys(g.members)
	add(g.types.current, ids...)
	add(g.types.target, ids...)
	add(g.types.targetEpoch, "")
	add(g.types.member, ids...)
	add(keyConsumerRegex, sortedKeys(g.resolved)...)
	add(keyConsumerPartitions, "")
	add(g.types.epoch, "")
	return records
}

func (g *consumerGroup) epochRecord(epoch int32, hash int64) coordinator.KeyValue {
	return modernRecord(g.types.epoch, g.id, "", func(w *flex.Writer) {
		w.Int32(epoch)
		writeInt64Tag(w, hash)
	})
}

func (*consumerGroup) readEpoch(r *flex.Reader) int64 { return readInt64Tag(r) }

func (*consumerGroup) readDetails(r *flex.Reader) (instanceID *string, d consumerDetails) {
	instanceID = r.Optional()
	d.rackID = r.Optional()
	d.clientID = r.Text()
	d.clientHost = r.Text()
	d.topics = sortedSet(flex.ReadList(r.Count(1), r.Text))
	d.regex = stringOrEmpty(r.Optional())
	d.rebalanceTimeoutMillis = r.Int32()
	d.assignor = r.Optional()
	r.Tags(func(tag uint64) bool {
		if tag != 0 || r.Null() {
			return false
		}
		r.Byte() // the struct is present
		d.sessionTimeoutMillis = r.Int32()
		d.protocols = flex.ReadList(r.Count(3), func() groupProtocol {
			p := groupProtocol{r.Text(), cloneBytes(r.Bytes(r.Uvarint() - 1))}
			r.Tags(nil)
			return p
		})
		r.Tags(nil)
		return true
	})
	return instanceID, d
}

func (*consumerGroup) writeDetails(w *flex.Writer, instanceID *string, d consumerDetails) {
	w.Optional(instanceID)
	w.Optional(d.rackID)
	w.Text(d.clientID)
	w.Text(d.clientHost)
	flex.WriteList(w, d.topics, w.Text)
	w.Text(d.regex)
	w.Int32(d.rebalanceTimeoutMillis)
	w.Optional(d.assignor)
	w.Tags()
	// Kafka reads an absent tag as a classic member, so null is explicit.
	w.Tag(0, true, func() {
		w.Bool(d.classic())
		if !d.classic() {
			return
		}
		w.Int32(d.sessionTimeoutMillis)
		flex.WriteList(w, d.protocols, func(p groupProtocol) {
			w.Text(p.name)
			w.Text(string(p.metadata))
			w.Tags()
		})
		w.Tags()
	})
}

func (*consumerGroup) readTarget(r *flex.Reader) assignor.Target { return readTarget(r) }

func (*consumerGroup) writeTarget(w *flex.Writer, t assignor.Target) { writeTarget(w, t) }

func (*consumerGroup) readCurrent(r *flex.Reader) consumerCurrent {
	c := consumerCurrent{readHoldings(r), readHoldings(r)}
	r.Tags(nil)
	return c
}

func (*consumerGroup) writeCurrent(w *flex.Writer, c consumerCurrent) {
	writeHoldings(w, c.assigned)
	writeHoldings(w, c.revoking)
	w.Tags()
}

func readHoldings(r *flex.Reader) (h holdings) {
	for range r.Count(18) {
		id := r.ID()
		partitions := r.Int32s()
		var epochs []int32
		r.Tags(func(tag uint64) bool {
			if tag == 0 && !r.Null() {
				epochs = r.Int32s()
			}
			return tag == 0
		})
		held := make([]holding, len(partitions))
		for i, p := range partitions {
			held[i] = holding{p, unknownEpoch}
			if len(epochs) == len(partitions) {
				held[i].epoch = epochs[i]
			}
		}
		slices.SortStableFunc(held, compareHoldings)
		h.put(id, slices.CompactFunc(held, func(a, b holding) bool {
			return a.partition == b.partition
		}))
	}
	return h
}

func compareHoldings(a, b holding) int { return cmp.Compare(a.partition, b.partition) }

func writeHoldings(w *flex.Writer, h holdings) {
	flex.WriteList(w, sortedTopicIDs(h), func(id [16]byte) {
		w.ID(id)
		flex.WriteList(w, h[id], func(p holding) { w.Int32(p.partition) })
		w.Tags()
		w.Tag(0, true, func() { flex.WriteList(w, h[id], func(p holding) { w.Int32(p.epoch) }) })
	})
}

// resolvedRegex is the value of a regular expression's record.
type resolvedRegex struct {
	topics        []string // sorted and distinct
	version, time int64    // of the view, and in Unix milliseconds; only Kafka uses them
}

func readResolvedRegex(r *flex.Reader) resolvedRegex {
	v := resolvedRegex{sortedSet(flex.ReadList(r.Count(1), r.Text)), r.Int64(), r.Int64()}
	r.Tags(nil)
	return v
}

func (g *consumerGroup) regexRecord(regex string, v resolvedRegex) coordinator.KeyValue {
	return modernRecord(keyConsumerRegex, g.id, regex, func(w *flex.Writer) {
		flex.WriteList(w, v.topics, w.Text)
		w.Int64(v.version)
		w.Int64(v.time)
		w.Tags()
	})
}
