package sharepartition

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/clock"
	"oncelog/internal/loglimit"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/sharecoordinator"
)

const (
	// storeTimeout bounds a read or write of the stored state. An acknowledgement waits for at most
	// two writes, which must fit into a client's request timeout of 30 s.
	storeTimeout = 12 * time.Second

	// closeTimeout is how long Close lets state writes and dead-letter writes finish.
	closeTimeout = time.Second
)

// A Persister stores the state of share partitions.
type Persister interface {
	Read(ctx context.Context, k sharecoordinator.Key, epoch int32) (sharecoordinator.State, error)
	Write(ctx context.Context, k sharecoordinator.Key, s sharecoordinator.State) error
}

// Settings are the configs of a share group.
type Settings struct {
	Limits
	Isolation partition.Isolation
	// Reset selects the start of a partition that has none: partition.EarliestTimestamp,
	// partition.LatestTimestamp, or the age of the first record in milliseconds.
	Reset int64

	DeadLetterTopic string
	CopyDeadRecords bool
}

// Options configures a Host. The functions must be safe for concurrent use.
type Options struct {
	Persister   Persister
	DeadLetters DeadLetterQueue
	Settings    func(group string) Settings

	// Lease is how long a successful write proves that no other node has finished a record of the
	// share partition. It must be the same on all nodes of a cluster, and is zero on a single node.
	Lease time.Duration

	MaxSessions int
	// Partitions returns the number of partitions in the cluster, which bounds a session's size.
	Partitions func() int

	Clock      *clock.Clock // the time of locks and records; nil: real time
	Logger     *slog.Logger
	Registerer prometheus.Registerer // may be nil
}

// A TopicPartition identifies a partition by topic id and index.
type TopicPartition struct {
	TopicID [16]byte
	Index   int32
}

// A Host holds the share sessions of a node and the share partitions that they use. It is safe for
// concurrent use.
type Host struct {
	options  Options
	metrics  *metrics
	warnings loglimit.Limiter
	ctx      context.Context // cancels calls to the persister and the dead-letter queue
	cancel   context.CancelFunc

	mu       sync.Mutex
	groups   map[string]*group // the groups with a session or a partition
	sessions int
	owned    map[string][]*Session // by principal, oldest first
	closed   bool
}

// A group is guarded by Host.mu.
type group struct {
	name       string
	sessions   map[string]*Session // by member id
	partitions map[TopicPartition]*Partition
}

// NewHost returns a Host without sessions.
func NewHost(o Options) *Host {
	h := &Host{options: o, groups: map[string]*group{}, owned: map[string][]*Session{}}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.metrics = newMetrics(o.Registerer, h)
	return h
}

// Close ends all sessions, and returns when the host's goroutines have ended.
func (h *Host) Close() {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.EndSessions()
	defer h.cancel()
	defer time.AfterFunc(closeTimeout, h.cancel).Stop()
	for _, p := range h.partitions() {
		<-p.drained
	}
}

// EndSessions ends all sessions, and thereby drops all share partitions.
func (h *Host) EndSessions() {
	var all []*Session
	h.mu.Lock()
	for _, g := range h.groups {
		for _, s := range g.sessions {
			all = append(all, s)
		}
	}
	h.mu.Unlock()
	for _, s := range all {
		s.End()
	}
}

// CatchUp releases the records whose locks have expired after a jump of the clock.
func (h *Host) CatchUp() {
	for _, p := range h.partitions() {
		p.expire()
	}
}

// Sweep drops the share partitions whose replicas are deleted or led elsewhere. Without it, that
// happens at their next use.
func (h *Host) Sweep() {
	for _, p := range h.partitions() {
		p.mu.Lock()
		p.checkLocked()
		p.unlock()
	}
}

func (h *Host) partitions() (all []*Partition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.groups {
		for _, p := range g.partitions {
			all = append(all, p)
		}
	}
	return all
}

// remove forgets a drained partition, unless it has a successor.
func (h *Host) remove(p *Partition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	tp := TopicPartition{p.key.TopicID, p.key.Partition}
	if g := h.groups[p.key.Group]; g != nil && g.partitions[tp] == p {
		delete(g.partitions, tp)
		h.pruneLocked(g)
	}
}

func (h *Host) pruneLocked(g *group) {
	if len(g.sessions) == 0 && len(g.partitions) == 0 {
		delete(h.groups, g.name)
	}
}

// current returns the share partition of a group on replica, or nil if none is in memory.
func (h *Host) current(name string, replica *partition.Partition, epoch int32) *Partition {
	h.mu.Lock()
	defer h.mu.Unlock()
	if g := h.groups[name]; g != nil {
		if p := g.partitions[topicPartitionOf(replica)]; p.serves(replica, epoch) {
			return p
		}
	}
	return nil
}

func topicPartitionOf(replica *partition.Partition) TopicPartition {
	return TopicPartition{replica.TopicID(), replica.Index()}
}

func keyOf(group string, replica *partition.Partition) sharecoordinator.Key {
	return sharecoordinator.Key{
		Group: group, TopicID: replica.TopicID(), Partition: replica.Index(),
	}
}

// Counts describes a group's records in a partition that this node leads. If the share partition is
// not in memory, it uses the stored state.
func (h *Host) Counts(
	ctx context.Context, group string, replica *partition.Partition,
) (c protocol.QueueCounts, err error) {
	o, err := replica.Leader().Offsets(-1)
	if err != nil {
		return c, err
	}
	settings := h.options.Settings(group)
	counts := func(m *machine) protocol.QueueCounts { return m.counts(settings.visibleEnd(o)) }
	if p := h.current(group, replica, o.LeaderEpoch); p != nil {
		p.mu.Lock()
		if p.machine != nil {
			defer p.mu.Unlock()
			return counts(p.machine), nil
		}
		p.mu.Unlock()
	}
	stored, err := h.options.Persister.Read(ctx, keyOf(group, replica), o.LeaderEpoch)
	if err == nil && stored.StartOffset < 0 {
		now := h.options.Clock.Now()
		stored.StartOffset, err = settings.initialOffset(ctx, replica, o.LeaderEpoch, now)
	}
	if err != nil {
		return c, storeError(err)
	}
	start := max(stored.StartOffset, replica.LogStart())
	return counts(newMachine(start, stored.Batches, &settings.Limits)), nil
}

// visibleEnd returns the end of the offsets that the group's isolation level exposes.
func (s *Settings) visibleEnd(o partition.Offsets) int64 {
	if s.Isolation == partition.ReadCommitted {
		return o.LSO
	}
	return o.HW
}

// initialOffset applies share.auto.offset.reset.
func (s *Settings) initialOffset(
	ctx context.Context, replica *partition.Partition, epoch int32, now time.Time,
) (int64, error) {
	timestamp := s.Reset
	if timestamp >= 0 {
		timestamp = max(now.UnixMilli()-s.Reset, 0)
	}
	found, err := replica.Tier().OffsetFor(ctx, timestamp, partition.ReadUncommitted, epoch)
	if err == nil && found.Offset < 0 { // every record is older
		found, err = replica.OffsetFor(partition.LatestTimestamp, partition.ReadUncommitted, epoch)
	}
	return found.Offset, err
}

// storeError translates the error of a load or a write into one that share consumers handle.
func storeError(err error) error {
	switch codeOf(err) {
	case kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator:
		return kerr.CoordinatorNotAvailable
	case kerr.FencedLeaderEpoch, kerr.FencedStateEpoch, kerr.OffsetNotAvailable:
		return kerr.NotLeaderForPartition
	}
	return err
}
