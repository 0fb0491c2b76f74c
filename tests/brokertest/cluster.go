package brokertest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"syscall"
	"testing"
)

// Cluster controls the processes of a cluster. Its first nodes are brokers and static voters.
type Cluster struct {
	t testing.TB
	// Nodes[i] has the node id i+1.
	Nodes    []*Node
	founders int // the number of first nodes
	settings []string
}

// StartCluster starts n nodes with the same settings and blocks until all are ready. Each setting
// has the form key=value; all others have Kafka's defaults. It ignores [External].
func StartCluster(t testing.TB, n int, settings ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, n, settings...)
	c.Start()
	return c
}

// NewCluster chooses the addresses and directories of n nodes without starting them, so that the
// caller can use [Node.Set] and [Node.Advertise] first. The nodes are killed when the test ends,
// and the test fails if one of them has logged an error.
func NewCluster(t testing.TB, n int, settings ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, founders: n, settings: settings}
	for range n {
		c.Add("broker,controller")
	}
	t.Cleanup(c.cleanup)
	return c
}

// Add prepares one more node with the given process.roles. It joins as an observer.
func (c *Cluster) Add(roles string) *Node {
	t := c.t
	t.Helper()
	n := &Node{
		Broker:  Broker{t: t, binary: Binary(t), dir: t.TempDir(), addr: FreeAddr(t)},
		cluster: c, id: int32(len(c.Nodes) + 1), roles: roles,
		controller: FreeAddr(t), httpAddr: FreeAddr(t),
	}
	n.http = "http://" + n.httpAddr
	n.Advertise(n.addr, n.controller)
	if len(c.Nodes) >= c.founders {
		n.Bootstrap(c.Nodes[:c.founders]...)
	}
	n.Set(c.settings...)
	c.Nodes = append(c.Nodes, n)
	if len(c.Nodes) > c.founders {
		t.Cleanup(c.Kill) // before its directory is removed
	}
	return n
}

// Node returns the node with the given id.
func (c *Cluster) Node(id int32) *Node { return c.Nodes[id-1] }

// Addrs returns the advertised addresses for Kafka clients.
func (c *Cluster) Addrs() (addrs []string) {
	for _, n := range c.Nodes {
		if n.roles != "controller" {
			addrs = append(addrs, n.advertised.client)
		}
	}
	return addrs
}

// Start starts all nodes that are not running, concurrently, and blocks until they are ready.
func (c *Cluster) Start() {
	c.t.Helper()
	var started []*Node
	for _, n := range c.Nodes {
		if !n.Running() {
			n.Launch()
			started = append(started, n)
		}
	}
	for _, n := range started {
		n.WaitReady()
	}
}

// Stop sends SIGTERM to all running nodes at once, and fails the test unless they exit cleanly.
func (c *Cluster) Stop() {
	c.t.Helper()
	for _, n := range c.signal(syscall.SIGTERM) {
		n.waitStopped()
	}
}

// Kill sends SIGKILL to all running nodes at once and waits for them to exit.
func (c *Cluster) Kill() {
	for _, n := range c.signal(syscall.SIGKILL) {
		<-n.process.exited
	}
}

// signal sends s to the running nodes and returns them.
func (c *Cluster) signal(s syscall.Signal) (running []*Node) {
	for _, n := range c.Nodes {
		if n.Running() {
			n.process.cmd.Process.Signal(s)
			running = append(running, n)
		}
	}
	return running
}

func (c *Cluster) voters() string {
	var list []string
	for _, n := range c.Nodes[:c.founders] {
		list = append(list, fmt.Sprintf("%d@%s", n.id, n.advertised.controller))
	}
	return strings.Join(list, ",")
}

func (c *Cluster) cleanup() {
	c.Kill()
	for _, n := range c.Nodes {
		for _, p := range n.runs {
			for line := range strings.Lines(p.log.String()) {
				if !p.errorsAllowed && hasError(line) {
					c.t.Errorf("node %d logged an error: %s", n.id, line)
					break
				}
			}
		}
	}
	for _, n := range c.Nodes {
		if c.t.Failed() {
			c.t.Logf("the log of node %d:\n%s", n.id, tail(n.Logs()))
		}
	}
}

// FreeAddr returns a loopback address that stays available to the test even while nothing listens
// on it. The port is below the range that the kernel assigns to outgoing connections, and a UDP
// socket on the same port reserves it against callers in other processes.
func FreeAddr(t testing.TB) string {
	t.Helper()
	const (
		first    = 10_000
		count    = 10_000
		attempts = 100
	)
	var err error
	for range attempts {
		addr := fmt.Sprint("127.0.0.1:", first+rand.IntN(count))
		var reservation net.PacketConn
		reservation, err = net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		t.Cleanup(func() { reservation.Close() })
		var l net.Listener
		l, err = net.Listen("tcp", addr)
		if err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatalf("no free port: %v", err)
	return ""
}
