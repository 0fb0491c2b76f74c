package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

const setting = "mirror.source.config"

// Options connect a Mirror to its broker.
type Options struct {
	*handler.Node
	Replicas *partition.LogDirs
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	// Applied returns the index of the image that the replicas follow, and a channel that is closed
	// when it advances.
	Applied    func() (int64, <-chan struct{})
	Control    control.Client
	AdmitCopy  func(p *partition.Partition, bytes int) error
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// A Mirror is one broker's part in copying another cluster. In any other cluster it is idle. It is
// safe for concurrent use.
type Mirror struct {
	Options
	log     *slog.Logger
	source  *source
	copier  *copier
	metrics metrics
	lost    atomic.Int64 // offsets that the source has deleted before they were copied

	director atomic.Pointer[director] // nil unless this node directs
	problem  atomic.Pointer[string]   // why there is no director, if this node knows
	sealing  sync.Mutex               // serializes seal

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Init must be called before any other method. The Mirror does nothing until Start.
func (m *Mirror) Init(o Options) {
	m.Options = o
	m.log = o.Logger
	m.source = &source{
		path: strings.TrimSpace(o.Config().String(setting)), dial: o.Dial, image: o.Image,
		nodeID: o.NodeID, idle: map[string]*conn{},
	}
	m.copier = &copier{Mirror: m, stale: make(chan struct{}, 1)}
	m.metrics.register(m)
}

// Begin makes an empty cluster a mirror if the node has the setting. It must be called before the
// node serves clients, with an image that is up to date.
func (m *Mirror) Begin(ctx context.Context) (err error) {
	switch phase := m.Image().Mirror().Phase; {
	case m.source.path == "" && phase == cluster.Copying && !m.Image().HoldsReplicas(m.NodeID):
		// One with replicas may be needed for a forced promotion, so it runs without the setting.
		return fmt.Errorf("this cluster is a mirror, so each of its brokers must copy: set %s as "+
			"on the others", setting)
	case m.source.path == "":
		return nil
	case phase > cluster.Copying:
		m.log.Warn(setting + " is ignored, because the mirror has been promoted: remove it")
		return nil
	}
	if _, err := m.source.currentLogin(); err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	im := m.Image()
	if im.Mirror().Phase != cluster.NoMirror {
		return nil
	}
	if im.NumTopics() > 0 {
		return fmt.Errorf("a mirror must begin empty, and this cluster has topics: remove %s, or "+
			"start with empty log directories", setting)
	}
	begun := cluster.Mirror{Phase: cluster.Copying, Began: time.Now().UTC()}
	_, err = m.change(ctx, cluster.MirrorChange{Next: begun})
	if err != nil &&
		m.Barrier(ctx) == nil && m.Mirroring() {
		return nil // another node was first
	}
	return err
}

// change has the controller apply a change to the version in c.Next. It returns the reasons for the
// topics that were refused.
func (m *Mirror) change(
	ctx context.Context, c cluster.MirrorChange,
) (refused map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, m.RequestTimeout())
	defer cancel()
	c.Next.Version++
	refused, err = control.ToController[map[string]string](ctx, m.Control, Change, c)
	if err != nil {
		return nil, handler.WithMessage(kerr.RequestTimedOut,
			"the controller has not confirmed a change of the mirror: %v", err)
	}
	return refused, nil
}

// Start copies and directs as the metadata says, until Stop.
func (m *Mirror) Start() {
	var ctx context.Context
	ctx, m.stop = context.WithCancel(context.Background())
	m.running.Go(func() { m.run(ctx) })
}

// Stop waits for all goroutines and closes the connections to the source.
func (m *Mirror) Stop() {
	m.stop()
	m.running.Wait()
	m.source.closeIdle(nil)
}

func (m *Mirror) run(ctx context.Context) {
	var copying, directing task
	var tried time.Time
	for ctx.Err() == nil {
		_, applied := m.Applied()
		im := m.Image()
		phase := im.Mirror().Phase
		samples := im.Topic(cluster.MirrorSamples)
		var retry <-chan time.Time
		if im.Mirroring() || phase == cluster.Promoted && samples != nil {
			retry = time.After(time.Second) // a replica also moves without a new image
		} else if phase == cluster.Promoted {
			m.source.closeIdle(nil)
		}
		if phase == cluster.Copying && samples == nil && time.Since(tried) >= minRefresh {
			tried = time.Now()
			m.createSamples(ctx, im)
		}
		var role any
		if phase == cluster.Copying {
			role = m.copier
		}
		copying.ensure(ctx, &m.running, role, m.copier.run)
		role = nil
		d := m.directorFor(im)
		if d.samples != nil {
			role = d
		}
		directing.ensure(ctx, &m.running, role, func(ctx context.Context) { m.direct(ctx, d) })
		select {
		case <-applied:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// A task is a goroutine that runs while the node has a role.
type task struct {
	role any // nil for none
	stop context.CancelFunc
}

func (t *task) ensure(
	ctx context.Context, wg *sync.WaitGroup, role any, run func(context.Context),
) {
	if role == t.role {
		return
	}
	if t.role != nil {
		t.stop()
	}
	t.role = role
	if role != nil {
		ctx, t.stop = context.WithCancel(ctx)
		wg.Go(func() { run(ctx) })
	}
}

// A term is a leader epoch of the samples on this node.
type term struct {
	samples *partition.Partition // nil if this node does not lead them
	epoch   int32
}

func (m *Mirror) directorFor(im *cluster.Image) term {
	if t := im.Topic(cluster.MirrorSamples); t != nil && im.Mirror().Phase != cluster.NoMirror {
		if replica := m.leader(t, 0); replica != nil {
			return term{replica, t.Partitions[0].LeaderEpoch}
		}
	}
	return term{}
}

func (m *Mirror) createSamples(ctx context.Context, im *cluster.Image) {
	const size = "134217728"
	refused, err := m.change(ctx, cluster.MirrorChange{
		Next: im.Mirror(),
		Topics: []cluster.MirroredTopic{{
			Name: cluster.MirrorSamples, Epochs: []int32{0}, Replicas: -1,
			Configs: map[string]string{
				"cleanup.policy": "delete", "segment.ms": "600000", "segment.bytes": size,
				"max.message.bytes": size, "disk.budget.exempt": "true",
			},
		}},
	})
	if reason := refused[cluster.MirrorSamples]; err == nil && reason != "" {
		m.problem.Store(new("The mirror cannot create its own topic: " + reason))
	}
}

// leader returns the replica of a partition if this node leads it as t says.
func (m *Mirror) leader(t *cluster.Topic, index int32) *partition.Partition {
	p := &t.Partitions[index]
	if p.Leader != m.NodeID {
		return nil
	}
	replica := m.Replicas.GetByID(t.ID, index)
	if replica == nil {
		return nil
	}
	if _, err := replica.Leader().Offsets(p.LeaderEpoch); err != nil {
		return nil
	}
	return replica
}

// eachLed calls f for the copied partitions that this node leads.
func (m *Mirror) eachLed(
	im *cluster.Image, f func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32),
) {
	eachPartition(im, func(t *cluster.Topic, k key) {
		if replica := m.leader(t, k.Index); replica != nil {
			f(t, k, replica, t.Partitions[k.Index].LeaderEpoch)
		}
	})
}

// eachPartition calls f for the partitions of all topics but the mirror's own.
func eachPartition(im *cluster.Image, f func(*cluster.Topic, key)) {
	for t := range im.Topics() {
		for k := keyOf(t.ID, 0); t.Name != cluster.MirrorSamples &&
			int(k.Index) < len(t.Partitions); k.Index++ {
			f(t, k)
		}
	}
}
