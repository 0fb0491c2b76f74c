package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/faults"
	"oncelog/internal/credentials"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/server"
)

const (
	dataDir     = "/simulated" // some checks look for it on the real disk, where it must not exist
	bootFile    = "registration-checkpoint"
	stopTimeout = 10 * time.Second
)

// A node is a machine that starts a new process whenever the last one has ended.
type node struct {
	sim     *sim
	id      int
	config  atomic.Pointer[config.Broker]
	process atomic.Pointer[process] // the latest
	disk    diskFaults
	skew    time.Duration // by which its clock is ahead
	leaving atomic.Bool   // the operator is removing it
	removed atomic.Bool   // it stays down, and faults and checks ignore it
	grace   period        // after which the operator gives up its removal

	// In a managed cluster.
	forgotten         atomic.Bool // it was unregistered, so a removal cannot refuse its disk
	listed, dismissed atomic.Bool // the controller has listed it, and has been told to remove it
	returns, refused  atomic.Bool // it starts again after its removal, and has been told
	recovers          atomic.Bool // its next process first runs a recovery
	unwanted          bool        // it was removed before its first start

	diesRegistering atomic.Bool // once, before it records the controller's answer
	wentBack        atomic.Bool // its disks have been put back

	// outcome is nil for a node of the cluster; see runUntilRefused. Its capacity is 1.
	outcome chan error
}

// A period is a state that ends at a time.
type period struct{ end atomic.Int64 }

func (p *period) extend(d time.Duration) {
	p.end.Store(max(p.end.Load(), time.Now().Add(d).UnixNano()))
}
func (p *period) remaining() int64 { return p.end.Load() - time.Now().UnixNano() }
func (p *period) active() bool     { return p.remaining() > 0 }

// An ending is the way in which a process ends.
type ending struct {
	powerLoss bool
	wipe      bool           // the node gets an empty disk
	putBack   *remains       // if not nil, the node gets these disks
	damage    func(*vfs.Mem) // if not nil, changes the disk
	downtime  func()         // blocks until the node may start again
}

// A process is one run of a server.
type process struct {
	node   *node
	disk   *vfs.Mem
	raft   *raftDisk
	stack  *stack
	faults *faults.Injector // supplies the clock; nil if that never moves

	ctx         context.Context // done once the process has ended
	cancel      context.CancelFunc
	server      atomic.Pointer[server.Server]
	metrics     atomic.Pointer[prometheus.Registry]
	credentials atomic.Pointer[credentials.Store]
	serving     atomic.Bool
	sigterm     chan ending // capacity 1; a second signal is dropped
	paused      period
	diskFailed  atomic.Bool // an operation may have failed

	// If armed is set, the process ends when opsUntilCrash more changes have reached the disk.
	armed         atomic.Pointer[ending]
	opsUntilCrash atomic.Int64

	ended   atomic.Bool
	endedAt atomic.Pointer[time.Time]
	remains chan remains // capacity 1; receives once
}

// remains is what a process leaves to the next.
type remains struct {
	disk     *vfs.Mem
	raftDir  string
	downtime func()
}

// nodes returns the nodes that belong to the cluster, sorted by id.
func (s *sim) nodes() []*node {
	return slices.DeleteFunc(slices.Clone(*s.started.Load()),
		func(n *node) bool { return n.removed.Load() })
}

// brokers returns those of nodes that serve clients.
func (s *sim) brokers() []*node {
	return slices.DeleteFunc(s.nodes(), func(n *node) bool { return !n.has("broker") })
}

func (s *sim) node(id int32) *node {
	if s.overrides != nil { // a copy has the id of its original
		return (*s.started.Load())[0]
	}
	return (*s.started.Load())[int(id)-s.first-1]
}

func (s *sim) firstBroker() int { return s.brokers()[0].id }

func (s *sim) anyBroker(rng *rand.Rand) int { return pick(rng, s.brokers()...).id }

// next returns the broker after n, in a circle.
func (s *sim) next(n *node) *node {
	brokers := s.brokers()
	return brokers[max(0, slices.IndexFunc(brokers, func(b *node) bool { return b.id > n.id }))]
}

// addNode starts a node with the next id and an empty disk. Only one goroutine at a time may add
// nodes.
func (s *sim) addNode() { s.startNode(&node{sim: s, id: s.first + len(*s.started.Load()) + 1}) }

func (s *sim) startNode(n *node) {
	started := *s.started.Load()
	n.configure()
	rng := s.namedStream(fmt.Sprint("clock ", n.id))
	if s.on["skew"] {
		n.skew = upTo(rng, pick(rng, time.Second, 10*time.Second, time.Hour))
	}
	n.boot(*cmp.Or(s.restored, &remains{disk: vfs.NewMem(), raftDir: s.newRaftDir()}))
	s.started.Store(new(append(slices.Clip(started), n)))
	s.machines.Go(n.supervise)
}

// configure sets the configuration of the node's next processes.
func (n *node) configure(more ...string) { n.config.Store(n.sim.configOf(n.id, more...)) }

func (s *sim) configOf(id int, more ...string) *config.Broker {
	if s.keys != nil {
		more = slices.Concat(s.keys.tls, more)
	}
	cfg, _, err := config.Load(config.LoadOptions{Set: slices.Concat([]string{
		fmt.Sprint("node.id=", id),
		fmt.Sprint("broker.rack=rack", id),
		"log.dirs=" + strings.Join(s.logDirs(), ","),
	}, s.settings, s.quorumSettings(id), s.overrides, more)})
	if err != nil {
		panic(err)
	}
	return cfg
}

func (n *node) boot(r remains) {
	p := &process{
		node: n, disk: r.disk, stack: n.sim.net.boot(n.id),
		sigterm: make(chan ending, 1), remains: make(chan remains, 1),
	}
	p.raft = &raftDisk{process: p, dir: r.raftDir}
	if n.sim.on["skew"] || n.sim.on["days"] {
		p.faults = faults.New()
	}
	p.disk.SetCapacity(0)
	if n.sim.keys != nil {
		n.storeGrant(p.disk)
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	n.process.Store(p)
	p.setClock()
	n.sim.machines.Go(p.run)
}

// supervise restarts the node until the simulation ends.
func (n *node) supervise() {
	for {
		r := <-n.process.Load().remains
		for r.downtime(); n.removed.Load() && !n.returns.Swap(false) && !n.sim.over.Load(); {
			sleep(context.Background(), 100*time.Millisecond)
		}
		if n.sim.over.Load() {
			return
		}
		n.sim.trace.notef("node %d starts", n.id)
		n.boot(r)
		if n.sim.over.Load() { // stopNodes may have seen the previous process
			n.process.Load().end(ending{downtime: func() {}})
		}
	}
}

// run runs a server, and another if that one restarts in place.
func (p *process) run() {
	pauseWith(p.paused.remaining)
	how, next := p.serve(p.node.config.Load())
	if next != nil && !p.ended.Load() {
		p.node.sim.trace.notef("node %d restarts in place", p.node.id)
		how, _ = p.serve(next)
	}
	p.end(how)
}

// serve blocks until the server has stopped. next is not nil if it asks to be restarted.
func (p *process) serve(cfg *config.Broker) (how ending, next *config.Broker) {
	s := p.node.sim
	restart := make(chan *config.Broker, 1)
	how.downtime = func() { sleep(context.Background(), time.Second) }
	state, _ := vfs.ReadFile(p.disk, cfg.QuorumFile(), 1<<10)
	alone := s.size == 1 && p.node.id == s.first+1 || p.node.outcome != nil
	p.raft.single = alone && !cfg.Clustered() && !config.ParseQuorumState(state).Member
	p.metrics.Store(prometheus.NewRegistry())
	o := server.Options{
		Enrollment: enrollment,
		Config:     cfg, FS: vfs.Inject(p.disk, p.beforeDiskOp), RaftStores: p.raft.open,
		Listen: p.stack.listen, Dial: p.stack.dial, Logger: s.trace.logger(p), Faults: p.faults,
		Registry: p.metrics.Load(),
		Observe:  func(r *network.Request) { s.observe(p, r) },
		Restart: func(next *config.Broker) error {
			select {
			case restart <- next:
			default:
			}
			return nil
		},
	}
	if s.bucket != nil {
		o.Bucket = bucketLink{s.bucket, p}
	}
	if s.bucket != nil && p.node.outcome != nil && p.raft.single { // it is another cluster
		o.Bucket = objstore.Dir{FS: s.bucket.beneath.Clone(), Root: bucketDir}
	}
	if s.keys != nil {
		if err := p.secure(&o); err != nil {
			p.report("does not start", err)
			return how, nil
		}
	}
	if p.node.recovers.Load() {
		p.recover(o)
	}
	srv, err := server.New(o)
	if err == nil {
		p.server.Store(srv)
		err = srv.Start(p.ctx)
	}
	if p.node.outcome != nil {
		p.serveOutside(srv, err)
		return how, nil
	}
	if err != nil {
		p.report("does not start", err)
		return how, nil
	}
	defer p.watch()()
	select {
	case <-p.ctx.Done():
	case how = <-p.sigterm:
	case next = <-restart:
		if rng := s.stream(uint64(time.Now().UnixNano())); oneIn(rng, 2) {
			p.opsUntilCrash.Store(rng.Int64N(100))
			p.armed.Store(&ending{powerLoss: oneIn(rng, 2), downtime: s.downFor(0)})
		}
	case err := <-srv.Failed():
		p.report("has failed", err)
	}
	p.serving.Store(false)
	ctx, cancel := context.WithTimeout(p.ctx, stopTimeout)
	defer cancel()
	if err := srv.Stop(ctx); err != nil {
		p.report("does not stop cleanly", err)
		return how, nil
	}
	return how, next
}

// watch checks a server that has started, until stop is called.
func (p *process) watch() (stop func()) {
	s := p.node.sim
	c := p.controller()
	if s.on["balancer"] && p.node.removed.Load() && p.node.refused.Load() && !p.ended.Load() {
		s.failf("node %d serves again after its removal", p.node.id)
	} else if p.node.unwanted && !p.ended.Load() {
		s.failf("node %d serves, and was removed before its first start", p.node.id)
	}
	s.noteImage(c.Image())
	p.serving.Store(true)
	watching, stop := context.WithCancel(p.ctx)
	s.machines.Go(func() { p.watchImages(watching, c) })
	if m := c.Member(); m != nil && s.on["snapshots"] {
		s.machines.Go(p.takeSnapshots)
	}
	if m := c.Member(); m != nil && (s.on["observers"] || s.on["voters"]) {
		s.machines.Go(func() { p.watchLeadership(watching, m) })
	}
	return stop
}

// report records an error of the whole server. Only a disk fault excuses it.
func (p *process) report(what string, err error) {
	switch {
	case p.ended.Load():
	case isDismissal(err) && p.node.dismissed.Load():
		p.node.refused.Store(true)
		p.node.depart()
	case p.diskFailed.Load():
		p.node.sim.trace.notef("node %d %s: %v", p.node.id, what, err)
	default:
		p.node.sim.failf("node %d %s: %v", p.node.id, what, err)
	}
}

// end ends the process at this instant, unless it has ended. Its goroutines then wind down without
// a network and on disks that no later process sees.
func (p *process) end(how ending) {
	if p.ended.Swap(true) {
		return
	}
	p.endedAt.Store(new(time.Now()))
	p.paused.end.Store(0)
	p.serving.Store(false)
	s := p.node.sim
	s.trace.notef("node %d is down (power loss: %t)", p.node.id, how.powerLoss)
	r := remains{downtime: how.downtime, raftDir: s.newRaftDir()}
	p.raft.mu.Lock()
	if how.powerLoss {
		p.stack.powerOff()
		r.disk = p.disk.CrashClone(s.stream(uint64(time.Now().UnixNano())))
	} else {
		p.stack.exit()
		r.disk = p.disk.Clone()
	}
	if how.putBack != nil {
		r.disk = how.putBack.disk
		r.raftDir = how.putBack.raftDir
	} else if how.wipe {
		r.disk = vfs.NewMem()
	} else if err := p.raft.copyLocked(r.raftDir); err != nil {
		panic(err)
	}
	p.raft.mu.Unlock()
	if how.damage != nil {
		how.damage(r.disk)
	}
	p.cancel()
	p.remains <- r
}

func (p *process) terminate(how ending) {
	select {
	case p.sigterm <- how:
	default:
	}
}
