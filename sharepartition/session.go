package sharepartition

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/partition"
)

// The session epochs that do not continue a session.
const (
	OpeningEpoch = 0
	ClosingEpoch = -1
)

// spareSlots is how many partitions a session may have beyond those of the cluster. It keeps
// unknown ones, because this node's metadata may be behind the client's.
const spareSlots = 256

// A Session is the share session of one member on this node. It is safe for concurrent use.
type Session struct {
	host   *Host
	group  *group
	member string
	owner  string      // the principal
	ended  atomic.Bool // set under Host.mu

	// Guarded by Host.mu.
	epoch  int32 // of the next request
	slots  map[TopicPartition]*Slot
	order  []*Slot     // replaced, never modified
	detach func() bool // from the connection
}

// A Slot is a partition of a session.
type Slot struct {
	TopicPartition
	quiet atomic.Bool // the client has had a response without an error for it
}

// Report records whether a fetch of the partition has failed. It reports whether the response must
// list the partition even without records: the first time, with an error, and once after an error.
func (s *Slot) Report(failed bool) bool { return !s.quiet.Swap(!failed) || failed }

// A Visit is the part of a request that concerns its session.
type Visit struct {
	Group, Member string
	Principal     string // the owner of a session that the request opens
	Epoch         int32
	Add, Forget   []TopicPartition
	// Connection ends a session that the request opens.
	Connection context.Context
}

// Begin opens or continues a session, and returns it with its partitions, which the caller must not
// modify. An error leaves everything as it was. After ClosingEpoch the caller must call End.
//
// A session that is opened again passes its locks on to the new one.
//
// A full host evicts the newest session of the principal with the most sessions, if the requester
// has at least two fewer. So one user can use all sessions, but cannot lock others out.
func (h *Host) Begin(v Visit) (*Session, []*Slot, error) {
	s, slots, err := h.begin(v)
	if errors.Is(err, kerr.ShareSessionLimitReached) {
		if victim := h.victimFor(v.Principal); victim != nil {
			victim.End()
			return h.begin(v)
		}
	}
	return s, slots, err
}

func (h *Host) victimFor(principal string) *Session {
	h.mu.Lock()
	defer h.mu.Unlock()
	var most []*Session
	for owner, owned := range h.owned {
		if len(owned) > len(most) || len(owned) == len(most) && owner < most[0].owner {
			most = owned
		}
	}
	if len(most) < len(h.owned[principal])+2 {
		return nil
	}
	return most[len(most)-1]
}

func (h *Host) begin(v Visit) (*Session, []*Slot, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var old *Session
	if g := h.groups[v.Group]; g != nil {
		old = g.sessions[v.Member]
	}
	s := old
	switch {
	case v.Epoch == OpeningEpoch && h.closed:
		return nil, nil, kerr.ShareSessionLimitReached
	case v.Epoch == OpeningEpoch:
		s = &Session{host: h, member: v.Member, slots: map[TopicPartition]*Slot{}}
		v.Forget = nil
	case s == nil:
		return nil, nil, kerr.ShareSessionNotFound
	case v.Epoch == ClosingEpoch:
		return s, nil, nil
	case v.Epoch != s.epoch:
		return nil, nil, kerr.InvalidShareSessionEpoch
	}
	if err := s.updateLocked(v.Add, v.Forget); err != nil {
		return nil, nil, err
	}
	if old == nil && h.sessions >= h.options.MaxSessions { // only a valid request evicts
		return nil, nil, kerr.ShareSessionLimitReached
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	if s != old {
		h.insertLocked(s, old, v)
	}
	return s, s.order, nil
}

func (h *Host) insertLocked(s, old *Session, v Visit) {
	s.group = h.groups[v.Group]
	if s.group == nil {
		s.group = &group{v.Group, map[string]*Session{}, map[TopicPartition]*Partition{}}
		h.groups[v.Group] = s.group
	}
	if old != nil {
		old.removeLocked()
	}
	s.group.sessions[s.member] = s
	s.owner = v.Principal
	h.owned[v.Principal] = append(h.owned[v.Principal], s)
	h.sessions++
	s.detach = context.AfterFunc(v.Connection, s.End)
}

func (s *Session) removeLocked() {
	s.ended.Store(true)
	s.detach()
	delete(s.group.sessions, s.member)
	s.host.sessions--
	owned := s.host.owned
	owned[s.owner] = slices.DeleteFunc(owned[s.owner], func(o *Session) bool { return o == s })
	if len(owned[s.owner]) == 0 {
		delete(owned, s.owner)
	}
}

// updateLocked changes the session's partitions. add must have no duplicates.
func (s *Session) updateLocked(add, forget []TopicPartition) error {
	var added []*Slot
	for _, tp := range add {
		if s.slots[tp] == nil {
			added = append(added, &Slot{TopicPartition: tp})
		}
	}
	if len(added) == 0 && len(forget) == 0 {
		return nil
	}
	if len(added) > 0 && len(s.slots)+len(added) > s.host.options.Partitions()+spareSlots {
		return kerr.InvalidRequest
	}
	for _, slot := range added {
		s.slots[slot.TopicPartition] = slot
	}
	for _, tp := range forget {
		delete(s.slots, tp)
	}
	s.order = slices.DeleteFunc(slices.Concat(s.order, added),
		func(slot *Slot) bool { return s.slots[slot.TopicPartition] == nil })
	return nil
}

// End ends the session and releases its member's records. The last session of a group also drops
// the group's share partitions, so that changed offsets take effect at the next fetch.
func (s *Session) End() {
	h := s.host
	g := s.group
	h.mu.Lock()
	if s.ended.Load() {
		h.mu.Unlock()
		return
	}
	s.removeLocked()
	h.pruneLocked(g)
	partitions := slices.Collect(maps.Values(g.partitions))
	last := len(g.sessions) == 0
	for _, p := range partitions {
		if last {
			p.retiring.Store(true) // before another session can find it
		}
	}
	h.mu.Unlock()
	for _, p := range partitions {
		p.abandon(s.member)
	}
}

// Ended reports whether the session has ended or has been opened again.
func (s *Session) Ended() bool { return s.ended.Load() }

// Partition returns the group's share partition on a replica that this node leads. It starts to
// load one that is not in memory.
func (s *Session) Partition(replica *partition.Partition) (*Partition, error) {
	o, err := replica.Leader().Offsets(-1)
	if err != nil {
		return nil, err
	}
	h := s.host
	tp := topicPartitionOf(replica)
	h.mu.Lock()
	defer h.mu.Unlock()
	previous := s.group.partitions[tp]
	switch {
	case s.ended.Load():
		return nil, kerr.NotLeaderForPartition // makes the client try again
	case previous.serves(replica, o.LeaderEpoch):
		return previous, nil
	}
	p := newPartition(h, s.group.name, replica, o.LeaderEpoch)
	s.group.partitions[tp] = p
	go p.load(previous)
	return p, nil
}

// Acknowledge applies well-formed acknowledgements to the group's share partition on a replica,
// either all or none.
func (s *Session) Acknowledge(
	replica *partition.Partition, acks []Acknowledgement, settings *Settings,
) Receipt {
	o, err := replica.Leader().Offsets(-1)
	if err != nil {
		return Receipt{err: err}
	}
	p := s.host.current(s.group.name, replica, o.LeaderEpoch)
	if p == nil {
		return Receipt{err: kerr.UnknownTopicOrPartition}
	}
	return p.acknowledge(s.member, acks, settings)
}
