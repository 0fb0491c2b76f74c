package cluster

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A reassignment takes a partition from its original replicas to a target. Meanwhile Replicas lists
// the target and then Removing, and the original replicas are those outside Adding. The
// reassignment is complete once the whole target is in sync, so it costs no in-sync replica unless
// it lowers the factor. Any change can complete it; see elector.next.
//
// Only the original replicas cap min.insync.replicas. So a reassignment that raises the factor
// never stops writes, and a higher minimum takes effect when all replicas are in sync and the ELR
// is empty.
//
// A replica that is dropped raises the leader epoch. That fences its last fetches, which could
// otherwise admit its empty successor to the ISR if the broker is added again.

// An assignment is the part of a Partition that a reassignment sets.
type assignment struct {
	replicas, adding, removing []int32
	directories                [][16]byte
}

// Moving reports whether a reassignment of p is in progress.
func (p *Partition) Moving() bool { return len(p.Adding)+len(p.Removing) > 0 }

func (p *Partition) original() []int32 { return except(p.Replicas, p.Adding) }

func (p *Partition) target() []int32 { return except(p.Replicas, p.Removing) }

// established returns the replicas without the added ones that are not known to have been in sync.
func (p *Partition) established() []int32 {
	return except(p.Replicas, except(p.Adding, union(union(p.ISR, p.ELR), p.LastKnownELR)))
}

func (p *Partition) reassignmentIsComplete() bool {
	return p.Moving() && len(except(p.target(), p.ISR)) == 0
}

// The reasons why a reassignment makes no progress, whatever the throttles.
const (
	waitsForLeader  = "no_leader"
	waitsForBroker  = "broker_down"
	waitsForReplica = "replica_offline"
)

// obstacle returns why the reassignment of p makes no progress, or "".
func (im *Image) obstacle(p *Partition) string {
	if !p.Moving() {
		return ""
	}
	if p.Leader == noLeader {
		return waitsForLeader
	}
	for _, id := range except(p.target(), p.ISR) {
		if b := im.Broker(id); b == nil || !b.active() {
			return waitsForBroker
		}
		if im.Offline(p, id) {
			return waitsForReplica
		}
	}
	return ""
}

// settledOn returns the assignment that ends a reassignment on some of p's replicas.
func (p *Partition) settledOn(replicas []int32) *assignment {
	a := &assignment{replicas: replicas}
	for _, id := range replicas {
		a.directories = append(a.directories, p.Directory(id))
	}
	return a
}

// with returns p with another assignment. Its leader may no longer be a replica.
func (p Partition) with(a *assignment) *Partition {
	p.Replicas = a.replicas
	p.Adding = a.adding
	p.Removing = a.removing
	p.Directories = a.directories
	assigned := func(id int32) bool { return slices.Contains(a.replicas, id) }
	p.ISR = filter(p.ISR, assigned)
	p.ELR = filter(p.ELR, assigned)
	p.LastKnownELR = filter(p.LastKnownELR, assigned)
	return &p
}

// reassignTo returns the assignment that moves p to target. It replaces a reassignment in progress,
// whose added replicas are dropped at once unless they may be needed. Those are both added and
// removed.
func (d *decider) reassignTo(p *Partition, target []int32) *assignment {
	kept := p.established()
	if p.comparesLogs() {
		kept = p.Replicas
	}
	a := p.settledOn(union(slices.Clone(target), kept))
	a.adding = except(a.replicas, p.original())
	a.removing = except(a.replicas, target)
	for i, id := range a.replicas {
		if !slices.Contains(p.Replicas, id) {
			a.directories[i] = d.directoryFor(d.im.Broker(id))
		}
	}
	return a
}

// cancelReassignment returns the assignment that restores a partition's original replicas. Unlike
// Kafka, it never relies on an unclean election, and never drops a complete replica that is needed
// for min.insync.replicas.
func (e *elector) cancelReassignment(t *Topic, index int32) (*assignment, error) {
	p := &t.Partitions[index]
	if !p.Moving() {
		return nil, kerr.NoReassignmentInProgress
	}
	original := p.original()
	best := union(p.ISR, p.ELR) // the replicas that the next leader comes from
	switch {
	case len(best) > 0:
	case len(p.LastKnownELR) > 0 && len(except(p.LastKnownELR, original)) == 0:
		best = p.LastKnownELR
	case len(p.Adding) > 0: // any of them may have the longest log
		best = p.Adding
	default:
		best = original
	}
	minISR := p.minISR(e.config(t))
	switch left := len(except(best, p.Adding)); {
	case left == 0, len(p.ISR) > 0 && len(except(p.ISR, p.Adding)) == 0:
		return nil, reject(kerr.InvalidReplicaAssignment,
			"Unable to revert partition assignment for %s:%d because it would require an unclean "+
				"leader election. None of the original replicas %v is in sync; wait for one, or "+
				"reassign the partition.", t.Name, index, original)
	case left < minISR && len(p.ISR) >= minISR:
		return nil, reject(kerr.InvalidReplicaAssignment,
			"Unable to revert partition assignment for %s:%d because it would stop writes. Fewer "+
				"than min.insync.replicas=%d of the original replicas %v are in sync; wait for "+
				"them, or reassign the partition.", t.Name, index, minISR, original)
	case left < min(minISR, len(best)):
		return nil, reject(kerr.InvalidReplicaAssignment,
			"Unable to revert partition assignment for %s:%d because fewer than "+
				"min.insync.replicas=%d of the original replicas %v have all records; wait for "+
				"them, or reassign the partition.", t.Name, index, minISR, original)
	}
	return p.settledOn(original), nil
}
