package groupcoordinator

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"oncelog/coordinator"
	"oncelog/internal/timerheap"
	"oncelog/protocol/report"
)

// Machine holds the groups of one partition of __consumer_offsets. Only its shard may call its
// methods.
type Machine struct {
	partition, epoch int32
	settings         Settings
	newUUID          func() string
	hasRoom          func(id string) bool
	admitTasks       func(more int64) bool // may be nil
	view             func() View
	topicID          func(string) [16]byte
	persister        SharePersister
	log              *slog.Logger
	metrics          *Metrics

	// Hard state, written only by Replay.
	groups map[string]*group
	ids    coordinator.IDCount // of groups
	tasks  atomic.Int64        // see CountTasks
	// pendingGroups maps a producer id to the groups in which it has pending offsets. It is the
	// inverse of group.pending.
	pendingGroups map[int64]map[*group]struct{}

	// Soft state.
	clock  coordinator.Clock // started by Recover
	timers timerheap.Heap[timerFunc]
	hashes topicHashes
	sweep  timer // deletes expired offsets; runs while there are groups

	expired []expiredOffsets // the latest ones, for reports
}

// New returns the empty machine for a partition that this node leads at epoch.
func New(partition, epoch int32, o Options) *Machine {
	m := &Machine{
		partition:     partition,
		epoch:         epoch,
		settings:      o.Settings,
		newUUID:       o.NewUUID,
		hasRoom:       o.Admit,
		admitTasks:    o.AdmitTasks,
		view:          o.View,
		topicID:       o.TopicID,
		persister:     o.Persister,
		log:           o.Logger,
		metrics:       o.Metrics,
		groups:        map[string]*group{},
		pendingGroups: map[int64]map[*group]struct{}{},
	}
	if m.log == nil {
		m.log = slog.Default()
	}
	if m.hasRoom == nil {
		m.hasRoom = func(string) bool { return true }
	}
	m.sweep.Value = m.expireOffsets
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
	id string

	// Hard state.
	kind    kind
	modern  modernGroup                          // nil if and only if kind is kindClassic
	stored  *storedGroup                         // nil if the group has only offsets
	offsets map[string]map[int32]commit          // committed, by topic and partition
	pending map[int64]map[topicPartition]*commit // in open transactions, by producer id

	events []report.GroupEvent // soft state: the latest changes of membership

	// Soft state of the classic protocol.
	classic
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

func (m *Machine) replayOffset(offset int64, r coordinator.Record) error {
	key, err := decodeOffsetKey(r.Key)
	if err != nil {
		return err
	}
	if r.Value == nil {
		if g := m.groups[key.Group]; g != nil {
			m.removeOffset(g, key.Topic, key.Partition)
		}
		return nil
	}
	c, err := decodeCommit(r.Value, offset)
	if err != nil {
		return err
	}
	g := m.groups[key.Group]
	if g == nil {
		g = m.addGroup(strings.Clone(key.Group))
	}
	if r.Transactional {
		m.addPending(g, r.ProducerID, topicPartition{strings.Clone(key.Topic), key.Partition}, c)
	} else {
		g.putOffset(key.Topic, key.Partition, c)
	}
	return nil
}

func (m *Machine) replayGroup(r coordinator.Record) error {
	id, err := groupOfKey(r.Key)
	if err != nil {
		return err
	}
	g := m.groups[id]
	if r.Value == nil {
		if g != nil {
			g.stored = nil
			m.removeIfUnused(g)
		}
		return nil
	}
	stored, err := decodeGroup(r.Value)
	if err != nil {
		return err
	}
	if g == nil {
		g = m.addGroup(strings.Clone(id))
	}
	m.setKind(g, kindClassic)
	if g.stored == nil && g.state == stateEmpty {
		g.since = stored.since
	}
	g.stored = stored
	return nil
}

func (m *Machine) addGroup(id string) *group {
	g := &group{id: id}
	g.classic.since = noTimestamp
	m.groups[id] = g
	m.ids.Add(id)
	return g
}

// removeIfUnused removes a group that has neither a group record nor offsets.
func (m *Machine) removeIfUnused(g *group) {
	if g.stored != nil || g.kind != kindClassic || len(g.offsets) > 0 || len(g.pending) > 0 {
		return
	}
	m.stopTimers(g)
	delete(m.groups, g.id)
	m.ids.Remove(g.id)
}

// IDCount implements coordinator.CountingMachine.
func (m *Machine) IDCount() *coordinator.IDCount { return &m.ids }

// Recover implements coordinator.Machine. It rebuilds the soft state of all groups.
func (m *Machine) Recover(now time.Time) coordinator.Output {
	m.clock = coordinator.StartClock(now)
	var out coordinator.Output
	for _, id := range m.groupIDs() {
		g := m.groups[id]
		if g.stored != nil {
			m.recoverClassic(g, now, &out)
		} else if g.modern != nil {
			g.modern.recover(now)
		}
	}
	m.armSweep(now)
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

// groupIDs returns all group ids, sorted to keep the machine deterministic.
func (m *Machine) groupIDs() []string {
	return sortedKeys(m.groups)
}

// String returns the name of the machine's partition.
func (m *Machine) String() string { return fmt.Sprintf("__consumer_offsets-%d", m.partition) }
