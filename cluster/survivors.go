package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
)

// A witness is another node, as a recovery has found it.
type witness struct {
	quorum.Node
	answer quorum.Answer // valid if err is nil
	err    error         // why it has not answered as the member that it was
	knock  knock         // valid unless err is nil
}

// askOthers asks each other node for its metadata, or else whether anything is at its addresses.
func askOthers(ctx context.Context, s *quorum.Stopped, im *Image, o *Options) []witness {
	var all []witness
	for _, n := range s.Nodes {
		if n.ID != o.NodeID {
			all = append(all, witness{Node: n, answer: quorum.Answer{Leader: -1}})
		}
	}
	var asking sync.WaitGroup
	for i := range all {
		w := &all[i]
		asking.Go(func() {
			if w.Address != "" {
				w.answer, w.err = s.Inquire(ctx, w.Node)
				if w.err == nil {
					return
				}
			}
			controller := unlessTaken(s.Nodes, w.ID, w.Address)
			addresses := addressesOf(im, w.ID, controller, s.BrokerAddress(w.ID))
			w.knock = knockAt(ctx, o.Membership.Probe, addresses)
			// A node without a controller listener can only show that it runs.
			if w.Address == "" && w.knock.presence != answering {
				w.err = errNoListener
			}
		})
	}
	asking.Wait()
	return all
}

var errNoListener = errors.New("it has no controller listener")

// sort puts the other nodes into the lists of r. declared are those that the operator calls lost.
func (r *Recovery) sort(witnesses []witness, declared []int32) error {
	for _, id := range declared {
		if !slices.ContainsFunc(witnesses, func(w witness) bool { return w.ID == id }) {
			return fmt.Errorf("--lost names node %d, which is no other node of this cluster", id)
		}
	}
	for _, w := range witnesses {
		named := slices.Contains(declared, w.ID)
		reason := w.knock.evidence
		switch {
		case w.err == nil && named:
			return fmt.Errorf("node %d is not lost, because it is running", w.ID)
		case w.err == nil:
			r.Survivors = append(r.Survivors, w.ID)
			if w.answer.Forked() {
				r.Overruled = append(r.Overruled, w.ID)
			}
			continue
		case quorum.IsRefusal(w.err):
			return fmt.Errorf("node %d runs, and refuses this one: %w", w.ID, w.err)
		case w.knock.presence == silent, w.err == errNoListener:
		case named:
			reason = "--lost names it, although " + reason
		case w.knock.presence == answering:
			return fmt.Errorf("node %d may be running, because %s (%s): repair that and start "+
				"this node, stop what answers, or pass --lost %[1]d if it is not that node",
				w.ID, reason, prose.Visible(w.err.Error()))
		default:
			return fmt.Errorf("node %d may be running, because %s: repair that, or pass --lost "+
				"%[1]d if the node is gone for good", w.ID, reason)
		}
		r.Reasons = append(r.Reasons, Silence{w.ID, reason})
		if w.Voter {
			r.Lost = append(r.Lost, w.ID)
		} else {
			r.Awaited = append(r.Awaited, w.ID)
		}
	}
	return nil
}

// An applicant is the stopped node of a recovery.
type applicant struct {
	voter bool
	end   quorum.Position
	stuck bool // the node has found that it lacks an entry which another node has applied
	// wentBack means that it votes only while all voters run.
	wentBack bool
}

// checkNeed returns an error if the cluster can do without a recovery, or has a better node for it.
func checkNeed(self applicant, witnesses []witness) error {
	// A leader of another history does not count, and neither does a follower that names it.
	overruled := func(id int32) bool {
		return slices.ContainsFunc(witnesses,
			func(w witness) bool { return w.ID == id && w.err == nil && w.answer.Lacks })
	}
	voters := 0
	left := 0
	// A voter may lead unless it lacks what a running node has applied.
	ahead := func(w witness) bool { return w.err == nil && w.answer.Ahead }
	electable := self.voter && !self.stuck && !slices.ContainsFunc(witnesses, ahead)
	forked := false
	abstaining := 0
	count := func(wentBack bool) {
		left++
		if wentBack {
			abstaining++
		}
	}
	if self.voter {
		voters++
		count(self.wentBack)
	}
	var best *witness
	for i, w := range witnesses {
		if w.Voter {
			voters++
		}
		if w.err != nil {
			continue
		}
		if leader := w.answer.Leader; leader >= 0 && !overruled(leader) {
			return fmt.Errorf("the cluster needs no recovery, because node %d is its controller: "+
				"start this node", leader)
		}
		if w.Voter {
			count(w.answer.WentBack)
			electable = electable || !w.answer.Lacks && !w.answer.Stuck
		}
		forked = forked || w.answer.Forked()
		if !w.answer.Lacks && w.answer.End.After(self.end) &&
			(best == nil || w.answer.End.After(best.answer.End)) {
			best = &witnesses[i]
		}
	}
	if (left == voters || left-abstaining > voters/2) && electable && !forked {
		return fmt.Errorf("the cluster needs no recovery, because %d of its %d voters are left: "+
			"start this node", left, voters)
	}
	if best != nil {
		return fmt.Errorf("node %d has newer metadata, up to entry %d: start this node, stop that "+
			"one, and run this there", best.ID, best.answer.End.Index)
	}
	return nil
}
