package topologytest

import (
	"sort"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A view feeds a global view from its topic.
type view struct {
	global *lane.Global
	topic  []*partition
	tables []table.Memory
	next   []int64 // by partition; -1 before the first refresh
}

func newView(g *lane.Global, topic []*partition) *view {
	v := &view{global: g, topic: topic, tables: make([]table.Memory, len(topic))}
	for _, p := range topic {
		p.isInput = true
		v.next = append(v.next, -1)
	}
	return v
}

func (v *view) refresh() {
	changed := false
	for i, p := range v.topic {
		if v.next[i] == p.end {
			continue
		}
		first := sort.Search(len(p.records),
			func(j int) bool { return p.records[j].Offset >= v.next[i] })
		lane.FoldPlain(&v.tables[i], p.records[first:])
		v.next[i] = p.end
		changed = true
	}
	if !changed {
		return
	}
	var copies []*table.Memory
	for i := range v.tables {
		copies = append(copies, v.tables[i].Clone())
	}
	v.global.Publish(copies)
}
