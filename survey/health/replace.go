package health

import (
	"fmt"
	"slices"

	"oncelog/internal/prose"
)

// ReplaceOptions configure the replacement of a node.
type ReplaceOptions struct {
	Force bool // accept the loss of records that only this node has
}

// CheckReplace returns why an empty node may not take the place of node id, or nil.
func (s *Status) CheckReplace(id int32, o ReplaceOptions) error {
	i := slices.IndexFunc(s.Nodes, func(n NodeStatus) bool { return n.ID == id })
	switch {
	case s.Controller < 0:
		return errNoController
	case i < 0:
		return fmt.Errorf("the cluster has no node %d; its nodes are %s", id,
			joinIDs(mapSlice(s.Nodes, func(n NodeStatus) int32 { return n.ID })))
	case s.Nodes[i].State == Up:
		return fmt.Errorf("node %d is running: stop it first", id)
	case s.Nodes[i].State == Unreachable:
		return fmt.Errorf(
			"node %d is not fenced yet: if it has just stopped, try again in a moment", id)
	}
	var only []string
	for _, p := range s.Troubled {
		// The eligible replicas have every acknowledged record; the last known ones may.
		holders := slices.Concat(p.ISR, p.Eligible)
		if len(holders) == 0 {
			holders = p.LastKnown
		}
		// Without those, any replica may have the longest log.
		if p.Leader < 0 && (slices.Equal(holders, []int32{id}) ||
			len(holders) == 0 && slices.Contains(p.Replicas, id) ||
			slices.Equal(p.Replicas, []int32{id})) {
			only = append(only, p.name())
		}
	}
	if len(only) > 0 && !o.Force && s.Nodes[i].State != Unregistered {
		return fmt.Errorf("node %d has the only complete copy of %s: bring it back with its disk, "+
			"or add --force to give up those records", id, prose.Abridge(only))
	}
	return nil
}
