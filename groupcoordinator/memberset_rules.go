package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func (g *memberSet[D, C, T]) empty() bool { return len(g.members) == 0 }

// stateName returns Empty, Assigning, Reconciling or Stable.
func (g *memberSet[D, C, T]) stateName() string {
	switch {
	case g.empty():
		return "Empty"
	case g.epoch > g.targetEpoch:
		return "Assigning"
	}
	for _, mem := range g.members {
		if mem.state != g.types.stable || mem.epoch != g.targetEpoch {
			return "Reconciling"
		}
	}
	return "Stable"
}

func (g *memberSet[D, C, T]) timers() []*timer {
	all := make([]*timer, 0, 2*len(g.members))
	for _, mem := range g.sortedMembers() {
		all = append(all, &mem.session, &mem.rebalance)
	}
	return all
}

// sortedMembers returns the members, sorted by id.
func (g *memberSet[D, C, T]) sortedMembers() []*modernMember[D, C] {
	all := make([]*modernMember[D, C], len(g.members))
	for i, id := range sortedKeys(g.members) {
		all[i] = g.members[id]
	}
	return all
}

// hashStale reports whether the metadata hash of the group's topics differs from the stored one. It
// calls topics, for their sorted names, only if the metadata has changed since the last call.
func (g *memberSet[D, C, T]) hashStale(v View, topics func() []string) bool {
	if g.checked != v.Version() && g.env.hashes.metadataHash(v, topics()) == g.hash {
		g.checked = v.Version()
	}
	return g.checked != v.Version()
}

// targetDue reports whether the target is out of date and the assignment interval has passed. A
// timestamp in the future does not delay it.
func (g *memberSet[D, C, T]) targetDue(now time.Time, intervalMillis int32) bool {
	age := millis(now) - g.targetTime
	return g.epoch > g.targetEpoch && (age < 0 || age >= int64(intervalMillis))
}

// identify returns the member that sent a request with a member epoch other than joinEpoch.
func (g *memberSet[D, C, T]) identify(
	id string, instanceID *string,
) (*modernMember[D, C], *refusal) {
	if instanceID == nil {
		if mem := g.members[id]; mem != nil {
			return mem, nil
		}
		return nil, refuse(kerr.UnknownMemberID, "Member %s is not a member of group %s.", id, g.id)
	}
	switch mem := g.instances[*instanceID]; {
	case mem == nil:
		return nil, refuse(kerr.UnknownMemberID, "Instance id %s is unknown.", *instanceID)
	case mem.id != id:
		return nil, refuse(kerr.FencedInstanceID,
			"Static member %s with instance id %s was fenced by member %s.",
			id, *instanceID, mem.id)
	default:
		return mem, nil
	}
}

// admit checks a heartbeat with joinEpoch. It returns the sender if that is a member, which rejoins
// in place. Otherwise it returns the static member that the sender replaces, or neither.
func (g *memberSet[D, C, T]) admit(
	id string, instanceID *string, maxSize int32,
) (known, replaced *modernMember[D, C], _ *refusal) {
	known = g.members[id]
	if instanceID != nil {
		replaced = g.instances[*instanceID]
	}
	switch {
	case replaced == nil && known == nil && len(g.members) >= int(maxSize):
		return nil, nil, g.full(maxSize)
	case replaced == nil, replaced == known && known.epoch != staticLeaveEpoch:
		return known, nil, nil
	case replaced.epoch != staticLeaveEpoch, known != nil && known != replaced:
		return nil, nil, refuse(kerr.UnreleasedInstanceID,
			"Static member %s with instance id %s cannot join the group because the instance id "+
				"is owned by %s member.", id, *instanceID, replaced.id)
	}
	return nil, replaced, nil
}

func (g *memberSet[D, C, T]) full(maxSize int32) *refusal {
	return refuse(kerr.GroupMaxSizeReached,
		"The %v group has reached its maximum capacity of %d members.", g.types.kind, maxSize)
}

// checkEpoch checks the epoch of a heartbeat that neither joins nor leaves. The previous epoch
// passes if the member missed a response: withinAssignment must report that it owns nothing else.
func (g *memberSet[D, C, T]) checkEpoch(
	mem *modernMember[D, C], epoch int32, withinAssignment func() bool,
) *refusal {
	relation := "smaller"
	switch {
	case epoch > mem.epoch:
		relation = "greater"
	case epoch == mem.epoch, epoch == mem.previousEpoch && withinAssignment():
		return nil
	}
	return refuse(kerr.FencedMemberEpoch, "The %v group member has a %s member epoch (%d) than "+
		"the one known by the group coordinator (%d). The member must abandon all its partitions "+
		"and rejoin.", g.types.kind, relation, epoch, mem.epoch)
}

// checkCommitter checks the sender of a commit. It returns the member if the commit has an older
// epoch: it then passes only for partitions that the member has held since that epoch (KIP-1251).
func (g *memberSet[D, C, T]) checkCommitter(from committer) (*modernMember[D, C], *kerr.Error) {
	switch mem := g.members[from.memberID]; {
	case from.generation < 0 && g.empty():
		return nil, nil
	case mem == nil:
		return nil, kerr.UnknownMemberID
	case !from.transactional && !from.supportsGroupNotFound:
		return nil, kerr.UnsupportedVersion // the same version added member epochs
	case from.generation > mem.epoch:
		return nil, kerr.StaleMemberEpoch
	case from.generation < mem.epoch:
		return mem, nil
	}
	return nil, nil
}

func (g *memberSet[D, C, T]) checkFetch(memberID string, epoch int32) *kerr.Error {
	switch mem := g.members[memberID]; {
	case mem == nil:
		return kerr.UnknownMemberID
	case mem.epoch != epoch:
		return kerr.StaleMemberEpoch
	}
	return nil
}

// counts is a multiset. It has no entries for zero.
type counts[K comparable] map[K]int

func (c counts[K]) add(key K, delta int) {
	c[key] += delta
	if c[key] == 0 {
		delete(c, key)
	}
}
