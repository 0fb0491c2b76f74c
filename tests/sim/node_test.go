package sim

import (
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
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/server"
)

const (
	dataDir     = "/data"
	bootFile    = ".boot"
	stopTimeout = 10 * time.Second
)

// A node is a machine that starts a new process whenever the last one has ended.
type node struct {
	sim     *sim
	id      int
	config  *config.Broker
	process atomic.Pointer[process] // the latest
	disk    diskFaults
	skew    time.Duration // by which its clock is ahead
	removed atomic.Bool   // it has left the cluster, so faults and checks ignore it

	diesRegistering atomic.Bool // once, before it records the controller's answer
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
	damage    func(*vfs.Mem) // if not nil, changes the disk
	downtime  func()         // blocks until the node may start again
}

// A process is one run of a server.
type process struct {
	node    *node
	disk    *vfs.Mem
	raft    *raftDisk
	stack   *stack
	metrics *prometheus.Registry
	faults  *faults.Injector // supplies the clock; nil if that never moves

	ctx        context.Context // done once the process has ended
	cancel     context.CancelFunc
	server     atomic.Pointer[server.Server]
	serving    atomic.Bool
	sigterm    chan ending // capacity 1; a second signal is dropped
	paused     period
	diskFailed atomic.Bool // an operation may have failed

	// If armed is set, the process ends when opsUntilCrash more changes have reached the disk.
	armed         atomic.Pointer[ending]
	opsUntilCrash atomic.Int64

	ended   atomic.Bool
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
	return slices.DeleteFunc(s.nodes(), func(n *node) bool {
		return !slices.Contains(n.config.List("process.roles"), "broker")
	})
}

func (s *sim) node(id int32) *node { return (*s.started.Load())[id-1] }

func (s *sim) firstBroker() int { return s.brokers()[0].id }

func (s *sim) anyBroker(rng *rand.Rand) int { return pick(rng, s.brokers()...).id }

// next returns the broker after n, in a circle.
func (s *sim) next(n *node) *node {
	brokers := s.brokers()
	return brokers[max(0, slices.IndexFunc(brokers, func(b *node) bool { return b.id > n.id }))]
}

// addNode starts a node with the next id and an empty disk. The overrides replace the settings of
// a node of the first start. Only one goroutine at a time may add nodes.
func (s *sim) addNode(overrides ...string) *node {
	started := *s.started.Load()
	id := len(started) + 1
	settings := append([]string{
		fmt.Sprint("node.id=", id),
		fmt.Sprint("broker.rack=rack", id),
		"log.dirs=" + strings.Join(s.logDirs(), ","),
		"process.roles=broker,controller",
		"controller.listener.names=CONTROLLER",
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s",
			hostAddr(id, brokerPort), hostAddr(id, controllerPort)),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s", hostAddr(id, brokerPort)),
	}, s.settings...)
	var voters []string
	for id := 1; id <= s.size; id++ {
		voters = append(voters, fmt.Sprintf("%d@%s", id, hostAddr(id, controllerPort)))
	}
	settings = append(settings, "controller.quorum.voters="+strings.Join(voters, ","))
	cfg, _, err := config.Load(config.LoadOptions{Set: append(settings, overrides...)})
	if err != nil {
		s.t.Fatal(err)
	}
	n := &node{sim: s, id: id, config: cfg}
	if rng := s.namedStream(fmt.Sprint("clock ", id)); s.on["skew"] {
		n.skew = upTo(rng, pick(rng, time.Second, 10*time.Second, time.Hour))
	}
	n.boot(remains{disk: vfs.NewMem(), raftDir: s.newRaftDir()})
	s.started.Store(new(append(slices.Clip(started), n)))
	s.machines.Go(n.supervise)
	return n
}

func (n *node) boot(r remains) {
	p := &process{
		node: n, disk: r.disk, stack: n.sim.net.boot(n.id), metrics: prometheus.NewRegistry(),
		sigterm: make(chan ending, 1), remains: make(chan remains, 1),
	}
	p.raft = &raftDisk{process: p, dir: r.raftDir}
	if n.sim.on["skew"] || n.sim.on["days"] {
		p.faults = faults.New()
	}
	p.disk.SetCapacity(0)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	n.process.Store(p)
	p.setClock()
	n.sim.machines.Go(p.run)
}

// supervise restarts the node until the simulation ends.
func (n *node) supervise() {
	for {
		r := <-n.process.Load().remains
		if r.downtime(); n.sim.over.Load() {
			return
		}
		n.sim.trace.notef("node %d starts", n.id)
		n.boot(r)
	}
}

func (p *process) run() {
	pauseWith(p.paused.remaining)
	n, s := p.node, p.node.sim
	crashLoop := ending{downtime: func() { sleep(context.Background(), time.Second) }}
	srv, err := server.New(server.Options{
		Config: n.config, FS: vfs.Inject(p.disk, p.beforeDiskOp), RaftStores: p.raft.open,
		Listen: p.stack.listen, Dial: p.stack.dial, Logger: s.trace.logger(p), Faults: p.faults,
		Registry: p.metrics,
		Observe:  func(r *network.Request) { s.observe(p, r) },
	})
	if err == nil {
		p.server.Store(srv)
		err = srv.Start(p.ctx)
	}
	if err != nil {
		p.report("does not start", err)
		p.end(crashLoop)
		return
	}
	s.noteImage(p.controller().Image())
	p.serving.Store(true)
	s.machines.Go(p.watchImages)
	if s.on["snapshots"] {
		s.machines.Go(p.takeSnapshots)
	}
	how := crashLoop
	select {
	case <-p.ctx.Done():
	case how = <-p.sigterm:
	case err := <-srv.Failed():
		p.report("has failed", err)
	}
	p.serving.Store(false)
	ctx, cancel := context.WithTimeout(p.ctx, stopTimeout)
	defer cancel()
	if err := srv.Stop(ctx); err != nil {
		p.report("does not stop cleanly", err)
	}
	p.end(how)
}

// report records an error of the whole server. Only a disk fault excuses it.
func (p *process) report(what string, err error) {
	switch {
	case p.ended.Load():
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
	if how.wipe {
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
