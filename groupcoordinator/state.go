package groupcoordinator

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// Machine holds the groups of one partition of __consumer_offsets. Only its coordinator.Shard
// may call its methods, one at a time. The methods find a request's group and pass the request to
// it.
type Machine struct {
	partition int32
	env
	groupTable
	sweeper sweeper
}

// env holds the settings and services that the groups of a machine share.
type env struct {
	settings      Settings
	newUUID       func() string
	hasRoom       func(id string) bool
	admitTasks    func(more int64) bool // may be nil
	view          func() View
	topicID       func(string) [16]byte // may be nil
	undeleted     func() Undeletions    // may be nil
	retainedSince func() time.Time      // may be nil
	persister     SharePersister
	log           *slog.Logger
	metrics       *Metrics

	timers timerQueue
	hashes topicHashes
	tasks  atomic.Int64 // see CountTasks
}

// groupTable is the hard state of a machine. Only its replay methods add and remove groups.
type groupTable struct {
	env    *env
	groups groupMap
	ids    coordinator.IDCount // of groups
	// pendingGroups maps a producer id to the groups in which it has pending offsets. It is the
	// inverse of offsetTable.pending.
	pendingGroups map[int64]map[*group]struct{}
}

// groupMap holds groups by id.
type groupMap map[string]*group

// New returns the empty machine for a partition that this node leads at epoch.
func New(partition, epoch int32, o Options) *Machine {
	m := &Machine{partition: partition, env: env{
		settings: o.Settings, newUUID: o.NewUUID, hasRoom: o.Admit, admitTasks: o.AdmitTasks,
		view: o.View, topicID: o.TopicID, persister: o.Persister, metrics: o.Metrics,
		undeleted: o.Undeletions, retainedSince: o.RetainedSince,
		log: cmp.Or(o.Logger, slog.Default()),
	}}
	if m.hasRoom == nil {
		m.hasRoom = func(string) bool { return true }
	}
	m.groupTable = groupTable{
		env: &m.env, groups: groupMap{}, pendingGroups: map[int64]map[*group]struct{}{},
	}
	m.sweeper = sweeper{env: &m.env, groups: m.groups}
	m.sweeper.timer.Value = m.sweeper.sweep
	return m
}

// kind is the membership protocol of a group.
type kind int8

const (
	kindClassic kind = iota
	kindConsumer
	kindShare
	kindStreams
)

// group is the state of one group id. It exists from its first record until its tombstone.
type group struct {
	groupBase
	offsetTable
	kind   kind
	modern modernGroup // nil if and only if kind is kindClassic
	classic
}

// groupBase is the part of a group that outlives a change of its protocol.
type groupBase struct {
	env    *env
	id     string
	events []report.GroupEvent // soft state: the latest changes of membership
	// placedAt is soft state: the Undeletions.Index at which no offset had to move, or 0.
	placedAt int64
}

type topicPartition struct {
	topic     string
	partition int32
}

// Replay implements coordinator.Machine.
func (m *Machine) Replay(offset int64, r coordinator.Record) error {
	if r.IsMarker {
		m.endTransaction(r.ProducerID, r.Marker.Commit)
		return nil
	}
	t, err := keyType(r.Key)
	if err != nil {
		return err
	}
	switch t {
	case keyOffsetCommitLegacy, keyOffsetCommit:
		return m.replayOffset(offset, r)
	case keyGroupMetadata:
		return m.replayGroup(r)
	default:
		if k, ok := modernKeys[t]; ok {
			return m.replayModern(t, k, r)
		}
		m.log.Debug("skipping a record of an unsupported type",
			"partition", m.partition, "offset", offset, "type", t)
		return nil
	}
}

func (t *groupTable) replayOffset(offset int64, r coordinator.Record) error {
	key, err := decodeOffsetKey(r.Key)
	if err != nil {
		return err
	}
	if r.Value == nil {
		if g := t.groups[key.Group]; g != nil {
			t.removeOffset(g, key.Topic, key.Partition)
		}
		return nil
	}
	c, err := decodeCommit(r.Value, offset)
	if err != nil {
		return err
	}
	g := t.groups[key.Group]
	if g == nil {
		g = t.addGroup(strings.Clone(key.Group))
	}
	if r.Transactional {
		t.addPending(g, r.ProducerID, topicPartition{strings.Clone(key.Topic), key.Partition}, c)
	} else {
		g.putOffset(key.Topic, key.Partition, c)
	}
	return nil
}

func (t *groupTable) replayGroup(r coordinator.Record) error {
	id, err := groupOfKey(r.Key)
	if err != nil {
		return err
	}
	g := t.groups[id]
	if r.Value == nil {
		if g != nil {
			g.stored = nil
			t.removeIfUnused(g)
		}
		return nil
	}
	stored, err := decodeGroup(r.Value)
	if err != nil {
		return err
	}
	if g == nil {
		g = t.addGroup(strings.Clone(id))
	}
	t.setKind(g, kindClassic)
	if g.stored == nil && g.state == stateEmpty {
		g.since = stored.since
	}
	g.stored = stored
	return nil
}

func (t *groupTable) addGroup(id string) *group {
	g := &group{groupBase: groupBase{env: t.env, id: id}}
	g.classic = classic{groupBase: &g.groupBase, since: noTimestamp}
	t.groups[id] = g
	t.ids.Add(id)
	return g
}

// removeIfUnused removes a group that has neither a group record nor offsets.
func (t *groupTable) removeIfUnused(g *group) {
	if g.stored != nil || g.kind != kindClassic || len(g.offsets) > 0 || len(g.pending) > 0 {
		return
	}
	g.stopTimers()
	delete(t.groups, g.id)
	t.ids.Remove(g.id)
}

// IDCount implements coordinator.CountingMachine.
func (m *Machine) IDCount() *coordinator.IDCount { return &m.ids }

// Recover implements coordinator.Machine. It rebuilds the soft state of all groups.
func (m *Machine) Recover(now time.Time) coordinator.Output {
	m.timers.clock = coordinator.StartClock(now)
	var out coordinator.Output
	for _, id := range sortedKeys(m.groups) {
		g := m.groups[id]
		if g.stored != nil {
			g.recover(now, &out)
		} else if g.modern != nil {
			g.modern.recover(now)
		}
	}
	m.sweeper.arm(now)
	return out
}

func sizeOf(records []coordinator.KeyValue) int {
	n := 0
	for _, r := range records {
		n += recordSize(r)
	}
	return n
}

// recordSize returns an upper bound for the size of r in a batch.
func recordSize(r coordinator.KeyValue) int { return len(r.Key) + len(r.Value) + 16 }

// String returns the name of the machine's partition.
func (m *Machine) String() string { return fmt.Sprintf("__consumer_offsets-%d", m.partition) }
