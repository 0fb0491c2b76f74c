package groupcoordinator

import (
	"time"

	"oncelog/coordinator"
	"oncelog/internal/flex"
	"oncelog/protocol/report"
)

// Member epochs with a special meaning in a heartbeat.
const (
	joinEpoch        = 0
	leaveEpoch       = -1
	staticLeaveEpoch = -2 // a static member will return; also stored as its epoch
)

// initialEpoch is the epoch of a group, and of its empty target, before their first records.
const initialEpoch = 1

// memberSet is the common part of consumer, share and streams groups: members with epochs, a target
// assignment, and the five types of records that store them. A group embeds it. D is what a member
// reports about itself, C its current assignment, and T its target. Their values are immutable, and
// their zero values are valid.
//
// The group epoch rises when the target is out of date. The target epoch is the group epoch for
// which the target was computed. A member's epoch is the target epoch that it has advanced to.
type memberSet[D, C, T any] struct {
	env    *env
	groups groupMap // to look up this id after a replay, which may replace the group
	id     string
	types  *recordTypes
	hooks  memberHooks[D, C, T]

	// Hard state.
	epoch       int32
	hash        int64 // of the topics that the group used at epoch
	targetEpoch int32
	targetTime  int64 // Unix milliseconds at which the target was computed, or 0
	members     map[string]*modernMember[D, C]
	instances   map[string]*modernMember[D, C] // static members, by instance id
	targets     map[string]T                   // by member id

	// Soft state.
	checked int64 // version of the last view that hash is known to match, or -1
	// The number of members that have ever joined, and the peak size before the last join or leave.
	// Kafka's assignors break ties by this history.
	arrivals, peak int
}

// recordTypes holds the key types of a kind's records.
type recordTypes struct {
	kind                                        kind
	epoch, member, targetEpoch, target, current int16
	stable                                      int8 // the member state that means reconciled
}

// memberHooks is implemented by the group that embeds a memberSet.
type memberHooks[D, C, T any] interface {
	// readEpoch reads the group's record after the epoch, and returns the metadata hash.
	readEpoch(r *flex.Reader) (hash int64)
	// These read and write whole values, including the tagged fields. That of a current assignment
	// starts after the member's epochs and state.
	readDetails(r *flex.Reader) (instanceID *string, details D)
	writeDetails(w *flex.Writer, instanceID *string, details D)
	readCurrent(r *flex.Reader) C
	writeCurrent(w *flex.Writer, current C)
	readTarget(r *flex.Reader) T
	writeTarget(w *flex.Writer, target T)

	// index adds mem to the group's indexes if delta is 1, and removes it if delta is -1. Replay
	// calls it around every change of a member. Indexes must be counts: in a compacted log, two
	// members can hold the same partition for a while.
	index(mem *modernMember[D, C], delta int)
	// profile returns the client, subscription and timeouts of mem. It sets Owes if the rebalance
	// timer does not stand for a revocation.
	profile(mem *modernMember[D, C]) (report.GroupMember, timeouts)
	// evict removes a member whose timer has expired.
	evict(now time.Time, mem *modernMember[D, C]) coordinator.Output
}

// modernMember is one member of a memberSet. Replay updates it in place.
type modernMember[D, C any] struct {
	// Hard state.
	id         string
	instanceID *string // nil for a dynamic member
	details    D
	progress[C]

	// Soft state. Both timers evict the member.
	session   timer
	rebalance timer // runs while the group waits for the member to act
	arrival   int   // the group's arrivals, counting this member
}

// progress is the value of a member's current assignment record.
type progress[C any] struct {
	epoch, previousEpoch int32
	state                int8
	current              C
}

func newMemberSet[D, C, T any](
	t *groupTable, id string, types *recordTypes, hooks memberHooks[D, C, T],
) memberSet[D, C, T] {
	return memberSet[D, C, T]{
		env: t.env, groups: t.groups, id: id, types: types, hooks: hooks,
		epoch: initialEpoch, targetEpoch: initialEpoch, checked: -1,
		members:   map[string]*modernMember[D, C]{},
		instances: map[string]*modernMember[D, C]{},
		targets:   map[string]T{},
	}
}

// replay implements modernGroup for the record types in g.types, and ignores others.
func (g *memberSet[D, C, T]) replay(keyType int16, memberID string, r *flex.Reader) {
	switch keyType {
	case g.types.epoch:
		g.epoch = r.Int32()
		g.hash = g.hooks.readEpoch(r)
		g.checked = -1
	case g.types.member:
		g.replayMember(memberID, r)
	case g.types.current:
		g.replayProgress(memberID, r)
	case g.types.target:
		if r == nil {
			delete(g.targets, memberID)
			return
		}
		g.targets[memberID] = g.hooks.readTarget(r)
	case g.types.targetEpoch:
		g.targetEpoch = initialEpoch
		g.targetTime = 0
		if r != nil {
			g.targetEpoch = r.Int32()
			g.targetTime = readInt64Tag(r)
		}
	}
}

func (g *memberSet[D, C, T]) replayMember(id string, r *flex.Reader) {
	if r != nil {
		mem := g.unindexed(id)
		mem.instanceID, mem.details = g.hooks.readDetails(r)
		g.reindex(mem)
	} else if g.members[id] != nil {
		mem := g.unindexed(id)
		g.env.timers.Stop(&mem.session)
		g.env.timers.Stop(&mem.rebalance)
		g.peak = max(g.peak, len(g.members))
		delete(g.members, id)
	}
}

func (g *memberSet[D, C, T]) replayProgress(id string, r *flex.Reader) {
	p := g.noProgress()
	if r != nil {
		p.epoch = r.Int32()
		p.previousEpoch = r.Int32()
		p.state = int8(r.Byte())
		p.current = g.hooks.readCurrent(r)
	} else if g.members[id] == nil {
		return
	}
	mem := g.unindexed(id)
	mem.progress = p
	g.reindex(mem)
}

// noProgress returns the progress of a member without a current assignment record.
func (g *memberSet[D, C, T]) noProgress() progress[C] {
	return progress[C]{previousEpoch: -1, state: g.types.stable}
}

// unindexed returns a member that is removed from the indexes. It creates the member if necessary.
func (g *memberSet[D, C, T]) unindexed(id string) *modernMember[D, C] {
	mem := g.members[id]
	if mem == nil {
		g.arrivals++
		g.peak = max(g.peak, len(g.members))
		mem = &modernMember[D, C]{id: id, progress: g.noProgress(), arrival: g.arrivals}
		evict := func(why report.Change) coordinator.Step {
			return func(now time.Time) coordinator.Output {
				g.env.log.Debug("removing a member that timed out", "group", g.id, "member", id)
				g.note(now, why, mem)
				return g.hooks.evict(now, mem)
			}
		}
		g.env.timers.onExpiry(&mem.session, evict(report.SessionExpired))
		g.env.timers.onExpiry(&mem.rebalance, evict(report.TooSlow))
		g.members[id] = mem
		return mem
	}
	g.hooks.index(mem, -1)
	if mem.instanceID != nil && g.instances[*mem.instanceID] == mem {
		delete(g.instances, *mem.instanceID)
	}
	return mem
}

func (g *memberSet[D, C, T]) reindex(mem *modernMember[D, C]) {
	g.hooks.index(mem, 1)
	if mem.instanceID != nil {
		g.instances[*mem.instanceID] = mem
	}
}

// readInt64Tag reads tagged fields of which only the first, an int64 that defaults to 0, is known.
func readInt64Tag(r *flex.Reader) (v int64) {
	r.Tags(func(tag uint64) bool {
		if tag == 0 {
			v = r.Int64()
		}
		return tag == 0
	})
	return v
}

func writeInt64Tag(w *flex.Writer, v int64) {
	w.Tags()
	w.Tag(0, v != 0, func() { w.Int64(v) })
}

func (g *memberSet[D, C, T]) memberRecord(id string, instanceID *string, d D) coordinator.KeyValue {
	return modernRecord(g.types.member, g.id, id, func(w *flex.Writer) {
		g.hooks.writeDetails(w, instanceID, d)
	})
}

func (g *memberSet[D, C, T]) progressRecord(id string, p progress[C]) coordinator.KeyValue {
	return modernRecord(g.types.current, g.id, id, func(w *flex.Writer) {
		w.Int32(p.epoch)
		w.Int32(p.previousEpoch)
		w.Byte(byte(p.state))
		g.hooks.writeCurrent(w, p.current)
	})
}

func (g *memberSet[D, C, T]) targetRecord(id string, target T) coordinator.KeyValue {
	return modernRecord(g.types.target, g.id, id, func(w *flex.Writer) {
		g.hooks.writeTarget(w, target)
	})
}

func (g *memberSet[D, C, T]) targetEpochRecord(epoch int32, timeMillis int64) coordinator.KeyValue {
	return modernRecord(g.types.targetEpoch, g.id, "", func(w *flex.Writer) {
		w.Int32(epoch)
		writeInt64Tag(w, timeMillis)
	})
}

// tombstone returns the tombstone of a key of the group. name is ignored unless the type has one.
func (g *memberSet[D, C, T]) tombstone(keyType int16, name string) coordinator.KeyValue {
	return modernRecord(keyType, g.id, name, nil)
}

// memberTombstones returns the records that remove a member. The same batch must raise the group
// epoch, unless another member takes over.
func (g *memberSet[D, C, T]) memberTombstones(id string) []coordinator.KeyValue {
	return []coordinator.KeyValue{
		g.tombstone(g.types.current, id),
		g.tombstone(g.types.target, id),
		g.tombstone(g.types.member, id),
	}
}

// replacementRecords returns the records with which a new member id takes over the details, target
// and assignment of a static member. The group epoch stays.
func (g *memberSet[D, C, T]) replacementRecords(
	old *modernMember[D, C], id string,
) []coordinator.KeyValue {
	return append(g.memberTombstones(old.id),
		g.memberRecord(id, old.instanceID, old.details),
		g.targetRecord(id, g.targets[old.id]),
		g.progressRecord(id, progress[C]{state: old.state, current: old.current}))
}

// targetRecords returns the records of a new target for the current group epoch. targets is
// parallel to members. The records may be split into batches: until the last one, the target epoch
// is behind, so the next heartbeat computes the target again.
func (g *memberSet[D, C, T]) targetRecords(
	now time.Time, members []*modernMember[D, C], targets []T, equal func(a, b T) bool,
) []coordinator.KeyValue {
	var records []coordinator.KeyValue
	for i, mem := range members {
		if old, ok := g.targets[mem.id]; !ok || !equal(old, targets[i]) {
			records = append(records, g.targetRecord(mem.id, targets[i]))
		}
	}
	return append(records, g.targetEpochRecord(g.epoch, millis(now)))
}
