package balance

import (
	"cmp"
	"slices"
)

// A Controller is a voter, or a node that could be a voter.
type Controller struct {
	ID        int32
	Rack      string
	Dedicated bool // the node has no broker
	Voter     bool
	Leader    bool
	Ready     bool // the node runs and has caught up
	Silent    bool // for so long that it is replaced
	Leaving   bool // the node is drained or removed
	Removed   bool // the node no longer counts for the number of voters
}

// Voters returns the number of voters for a managed cluster. Silent nodes count, so failures never
// shrink the quorum.
func Voters(all []Controller) int {
	eligible := 0
	dedicated := 0
	for _, c := range all {
		if !c.Removed {
			eligible++
			if c.Dedicated {
				dedicated++
			}
		}
	}
	switch {
	case eligible < 3:
		return 1
	case dedicated >= 5 || dedicated < 3 && eligible >= 7:
		return 5
	}
	return 3
}

// NextVote returns the controller to promote or demote on the way to target voters, or nil. If
// improve is set, it also swaps silent voters, and prefers dedicated nodes and other racks.
//
// A successor is promoted before a running voter is demoted, and after a stopped one is. Two voters
// survive no loss, so an odd quorum grows only if two successors are ready.
func NextVote(all []Controller, target int, improve bool) *Controller {
	var voters, successors []*Controller
	staying := 0
	inRack := map[string]int{}
	for i := range all {
		switch c := &all[i]; {
		case c.Voter:
			voters = append(voters, c)
			if !c.Leaving {
				staying++
				inRack[c.Rack]++
			}
		case c.Ready && !c.Leaving:
			successors = append(successors, c)
		}
	}
	worst := slices.MinFunc(voters, func(a, b *Controller) int {
		return cmp.Or(first(a.Leaving && !a.Ready, b.Leaving && !b.Ready),
			first(improve && a.Silent, improve && b.Silent),
			first(a.Leaving, b.Leaving), first(!a.Ready, !b.Ready),
			first(!a.Dedicated, !b.Dedicated),
			cmp.Compare(inRack[b.Rack], inRack[a.Rack]), first(!a.Leader, !b.Leader),
			cmp.Compare(b.ID, a.ID))
	})
	if staying >= target && len(voters) > target {
		return worst
	}
	if len(successors) == 0 {
		return nil
	}
	best := slices.MinFunc(successors, func(a, b *Controller) int {
		return cmp.Or(first(a.Dedicated, b.Dedicated), cmp.Compare(inRack[a.Rack], inRack[b.Rack]),
			cmp.Compare(a.ID, b.ID))
	})
	switch {
	case len(voters) >= target && (worst.Leaving && !worst.Ready || improve && worst.Silent):
		return worst
	case staying < target:
		if staying%2 == 0 || staying+1 == target || len(successors) > 1 {
			return best
		}
	case !improve || !worst.Ready:
	case best.Dedicated && !worst.Dedicated,
		best.Dedicated == worst.Dedicated && inRack[worst.Rack] > inRack[best.Rack]+1:
		return best
	}
	return nil
}

// first orders true before false.
func first(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
