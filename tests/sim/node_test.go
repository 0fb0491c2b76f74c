package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/server"
)

const (
	dataDir     = "/data"
	stopTimeout = 10 * time.Second
)

// A node is a machine that starts a new process whenever the last one has ended.
type node struct {
	sim     *sim
	id      int
	config  *config.Broker
	process atomic.Pointer[process] // the latest

	// The faults of the disk outlast a process.
	full, raftFull, slow period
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
	wipe      bool   // the node gets an empty disk
	downtime  func() // blocks until the node may start again
}

// A process is one run of a server.
type process struct {
	node  *node
	disk  *vfs.Mem
	raft  *raftDisk
	stack *stack

	ctx     context.Context // done once the process has ended
	cancel  context.CancelFunc
	serving atomic.Bool
	sigterm chan ending // capacity 1; a second signal is dropped
	paused  period
	hadFull atomic.Bool // a write has failed

	// If armed is set, the process ends when fuse more changes have reached the disk.
	armed atomic.Pointer[ending]
	fuse  atomic.Int64

	ended   atomic.Bool
	remains chan remains // capacity 1; receives once
}

// remains is what a process leaves to the next.
type remains struct {
	disk     *vfs.Mem
	journal  []raftWrite
	downtime func()
}

func (s *sim) newNode(id int) *node {
	settings := append([]string{
		fmt.Sprint("node.id=", id),
		fmt.Sprint("broker.rack=rack", id),
		"log.dirs=" + dataDir,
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
	cfg, _, err := config.Load(config.LoadOptions{Set: settings})
	if err != nil {
		s.t.Fatal(err)
	}
	n := &node{sim: s, id: id, config: cfg}
	n.boot(remains{disk: vfs.NewMem()})
	s.machines.Go(n.supervise)
	return n
}

func (n *node) boot(r remains) {
	p := &process{
		node: n, disk: r.disk, stack: n.sim.net.boot(n.id),
		sigterm: make(chan ending, 1), remains: make(chan remains, 1),
	}
	p.raft = newRaftDisk(r.journal, p.raftRoom, p.awaitDisk)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	n.process.Store(p)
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
		Listen: p.stack.listen, Dial: p.stack.dial, Logger: s.trace.logger(p),
		Observe: func(r *network.Request) { s.observe(p, r) },
	})
	if err == nil {
		err = srv.Start(p.ctx)
	}
	if err != nil {
		p.report("does not start", err)
		p.end(crashLoop)
		return
	}
	p.serving.Store(true)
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

// report records an error of the whole server. Only a full disk excuses it.
func (p *process) report(what string, err error) {
	switch {
	case p.ended.Load():
	case p.hadFull.Load():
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
	r := remains{downtime: how.downtime}
	p.raft.mu.Lock()
	if r.journal = p.raft.journal; how.powerLoss {
		p.stack.powerOff()
		r.disk = p.disk.CrashClone(s.stream(uint64(time.Now().UnixNano())))
	} else {
		p.stack.exit()
		r.disk = p.disk.Clone()
	}
	p.raft.mu.Unlock()
	if how.wipe {
		r.disk, r.journal = vfs.NewMem(), nil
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

func (p *process) beforeDiskOp(op vfs.Op) error {
	if !op.Kind.Changes() || p.ended.Load() {
		return nil
	}
	if how := p.armed.Load(); how != nil && p.fuse.Add(-1) < 0 {
		p.end(*how)
	}
	switch op.Kind {
	case vfs.OpSync, vfs.OpSyncDir:
		p.awaitDisk()
	case vfs.OpWrite, vfs.OpMkdir:
		// The boot marker is overwritten in place, which takes no space.
		if p.node.full.active() && op.Name != dataDir+"/.boot" {
			p.hadFull.Store(true)
			return &vfs.Partial{N: rand.IntN(max(op.Len, 1)), Err: syscall.ENOSPC}
		}
	}
	return nil
}

// awaitDisk takes the time of an fsync. Callers hold mutexes, so time can pass only on the patched
// runtime.
func (p *process) awaitDisk() {
	if !patched {
		return
	}
	limit := 2 * time.Millisecond
	if p.node.slow.active() {
		limit = 400 * time.Millisecond
	}
	sleep(p.ctx, rand.N(limit))
}

func (p *process) raftRoom() error {
	if p.node.raftFull.active() {
		p.hadFull.Store(true)
		return syscall.ENOSPC
	}
	return nil
}
