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

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

const setting = "mirror.source.config"

// Options connect a Mirror to its broker.
type Options struct {
	Node     *handler.Node
	Replicas *partition.LogDirs
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	// Applied returns the index of the image that the replicas follow, and a channel that is closed
	// when it advances.
	Applied    func() (int64, <-chan struct{})
	History    func() *cluster.Controller // the node's copy of the metadata log
	Fail       func(error)                // stops the node
	Control    control.Client
	AdmitCopy  func(p *partition.Partition, bytes int) error
	DiskUsage  func(preview string) (report.DiskUsage, error)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// A Mirror is one broker's part in copying another cluster. In any other cluster it is idle. It is
// safe for concurrent use.
type Mirror struct {
	link      *link
	copier    *copier
	history   func() *cluster.Controller
	fail      func(error)
	diskUsage func(preview string) (report.DiskUsage, error)

	director atomic.Pointer[director] // nil unless this node directs
	problem  atomic.Pointer[string]   // why there is no director, if this node knows
	tables   offsetTables
	rereader rereader
	sealing  sync.Mutex // serializes seal

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Init must be called before any other method. The Mirror does nothing until Start.
func (m *Mirror) Init(o Options) {
	m.rereader.wake = make(chan struct{}, 1)
	m.link = &link{
		node: o.Node, replicas: o.Replicas, applied: o.Applied, control: o.Control, log: o.Logger,
		source: &source{
			directed: make(chan struct{}, 1),
			path:     strings.TrimSpace(o.Node.Config().String(setting)), dial: o.Dial,
			image: o.Node.Image, nodeID: o.Node.NodeID, idle: map[string]*conn{},
		},
	}
	m.diskUsage = o.DiskUsage
	m.fail = o.Fail
	m.history = o.History
	o.Node.SourceDefaults = m.link.unpinnedDefaults
	m.copier = &copier{
		link: m.link, admitCopy: o.AdmitCopy, directed: time.Now(),
		stale: make(chan struct{}, 1), installable: make(chan struct{}, 1),
		checked: make(chan struct{}, 1), sessions: map[sourceSession]bool{},
	}
	m.copier.metrics.register(m, o.Registerer)
}

// Begin makes an empty cluster a mirror if the node has the setting. It must be called before the
// node serves clients, with an image that is up to date.
func (m *Mirror) Begin(ctx context.Context) (err error) {
	switch phase := m.link.node.Image().Mirror().Phase; {
	case m.link.source.path == "" && phase == cluster.Copying &&
		!m.link.node.Image().HoldsReplicas(m.link.node.NodeID):
		// One with replicas may be needed for a forced promotion, so it runs without the setting.
		return fmt.Errorf("this cluster is a mirror, so each of its brokers must copy: set %s as "+
			"on the others", setting)
	case m.link.source.path == "":
		return nil
	case phase > cluster.Copying && m.link.node.Image().Topic(cluster.MirrorSamples) != nil:
		m.link.log.Info(setting + " only serves to watch the source after the promotion")
		return nil
	case phase > cluster.Copying:
		m.link.log.Warn(setting + " is ignored, because the mirror has been promoted: remove it")
		return nil
	}
	if _, err := m.link.source.currentLogin(); err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	im := m.link.node.Image()
	if im.Mirror().Phase != cluster.NoMirror {
		return nil
	}
	if im.NumTopics() > 0 {
		return fmt.Errorf("a mirror must begin empty, and this cluster has topics: remove %s to "+
			"serve them; a new mirror needs other log directories", setting)
	}
	if im.NumDeletedTopics() > 0 { // It would revive those that have the ids of the source's.
		return fmt.Errorf("a mirror must begin empty, and this cluster keeps deleted topics: "+
			`start without %s and run "oncelog topic purge", or start with empty log directories`,
			setting)
	}
	begun := cluster.Mirror{Phase: cluster.Copying, Began: time.Now().UTC()}
	_, err = m.link.change(ctx, cluster.MirrorChange{Next: begun})
	if err != nil &&
		m.link.node.Barrier(ctx) == nil && m.link.node.Mirroring() {
		return nil // another node was first
	}
	return err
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
	m.rememberLastDamage()
	m.link.source.closeIdle(nil)
}

func (m *Mirror) run(ctx context.Context) {
	var copying, rechecking, rereading, watching, directing task
	var tried, inspected time.Time
	var guard trimGuard
	version := int64(-1) // of the last cluster.Mirror
	index := int64(-1)   // of the last image
	for ctx.Err() == nil {
		_, applied := m.link.applied()
		im := m.link.node.Image()
		phase := im.Mirror().Phase
		if im.Mirror().Version < m.link.replicas.MirrorEntry().Version {
			m.fail(errWentBack)
			return
		}
		if index != im.Index {
			index = im.Index
			m.link.replicas.SetMirrorEntry(m.lastEntry(im))
		}
		if version != im.Mirror().Version {
			version = im.Mirror().Version
			m.link.replicas.KeepAsideFor(m.link.graceIn(im))
		}
		samples := im.Topic(cluster.MirrorSamples)
		var retry <-chan time.Time
		if im.Mirroring() || phase == cluster.Promoted && samples != nil {
			retry = time.After(time.Second) // a replica also moves without a new image
		} else if phase == cluster.Promoted {
			m.link.source.closeIdle(nil)
		}
		var graceEnds <-chan time.Time
		if phase > cluster.Copying {
			m.tables.clear()
			graceEnds = guard.apply(im, m.link.replicas)
		}
		if phase == cluster.Copying && samples == nil && time.Since(tried) >= minRefresh {
			tried = time.Now()
			m.createSamples(ctx, im)
		}
		if phase == cluster.Copying && time.Since(inspected) >= time.Second {
			inspected = time.Now()
			m.rememberDamage(ctx, im)
		}
		var role any
		if phase == cluster.Copying {
			role = m.copier
		}
		copying.ensure(ctx, &m.running, role, m.copier.run)
		rechecking.ensure(ctx, &m.running, role, m.recheck)
		rereading.ensure(ctx, &m.running, role, m.rereadInternal)
		watching.ensure(ctx, &m.running, role, m.copier.watchController)
		role = nil
		d := m.directorFor(im)
		if d.samples != nil {
			role = d
		}
		directing.ensure(ctx, &m.running, role, func(ctx context.Context) { m.direct(ctx, d) })
		select {
		case <-applied:
		case <-retry:
		case <-graceEnds:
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
		if replica := m.link.leader(t, 0); replica != nil {
			return term{replica, t.Partitions[0].LeaderEpoch}
		}
	}
	return term{}
}

func (m *Mirror) createSamples(ctx context.Context, im *cluster.Image) {
	const size = "134217728"
	refused, err := m.link.change(ctx, cluster.MirrorChange{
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

// eachPartition calls f for the partitions of all topics but the mirror's own.
func eachPartition(im *cluster.Image, f func(*cluster.Topic, key)) {
	for t := range im.Topics() {
		for k := keyOf(t.ID, 0); t.Name != cluster.MirrorSamples &&
			int(k.Index) < len(t.Partitions); k.Index++ {
			f(t, k)
		}
	}
}
