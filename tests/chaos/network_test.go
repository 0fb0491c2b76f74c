//go:build chaos

package chaos

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// client stands for any process that is not a node.
const client = 0

// A network forwards all connections to the nodes, and can hold or close them.
type network struct {
	t       *testing.T
	routes  map[int32][2]route // by node and port
	ctx     context.Context    // its end closes all links, also those being dialed
	running sync.WaitGroup

	mu        sync.Mutex
	listeners map[int32][]net.Listener
	pids      map[int32]int
	links     map[*link]bool
	blocks    func(*link) bool // nil while nothing is cut
	delay     time.Duration    // for which blocks holds each read; 0 means until heal
	healed    chan struct{}    // closed when blocks is reset
	aliases   map[int32]int32  // the node at which new connections to another arrive

	scanning sync.Mutex // guards the fields below; acquired before mu
	scanned  time.Time
	dialers  map[string]int32 // by the ports of a connection
}

// A link is one forwarded connection.
type link struct {
	to      int32
	port    port
	from    func() int32
	in, out net.Conn
}

// A port is one of the two listeners of a node.
type port int

const (
	brokerPort port = iota
	controllerPort
)

// A route leads from a proxy to a listener.
type route struct{ proxy, target string }

func (l *link) close() {
	l.in.Close()
	l.out.Close()
}

// newNetwork makes the nodes advertise proxies. They refuse connections until open is called.
func newNetwork(t *testing.T, c *brokertest.Cluster) *network {
	ctx, cancel := context.WithCancel(context.Background())
	w := &network{
		t: t, routes: map[int32][2]route{}, listeners: map[int32][]net.Listener{},
		pids: map[int32]int{}, links: map[*link]bool{}, ctx: ctx,
	}
	for _, n := range c.Nodes {
		broker := brokertest.FreeAddr(t)
		controller := brokertest.FreeAddr(t)
		n.Advertise(broker, controller)
		w.routes[n.ID()] = [2]route{{broker, n.Addr()}, {controller, n.ControllerAddr()}}
	}
	t.Cleanup(func() {
		w.heal()
		for id := range w.routes {
			w.refuse(id)
		}
		cancel()
		w.running.Wait()
	})
	return w
}

// open starts the proxies of a node that has been launched.
func (w *network) open(n *brokertest.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pids[n.ID()] = n.PID()
	for p, r := range w.routes[n.ID()] {
		l, err := net.Listen("tcp", r.proxy)
		if err != nil {
			w.t.Fatal(err)
		}
		w.listeners[n.ID()] = append(w.listeners[n.ID()], l)
		w.running.Go(func() {
			for {
				in, err := l.Accept()
				if err != nil {
					return
				}
				w.running.Go(func() { w.forward(in, n.ID(), port(p)) })
			}
		})
	}
}

// refuse stops the proxies of a node from accepting connections.
func (w *network) refuse(id int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.listeners[id] {
		l.Close()
	}
	delete(w.listeners, id)
}

// reset closes all connections to a node.
func (w *network) reset(id int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.links {
		if l.to == id {
			l.close()
		}
	}
}

// slow delays each read of up to 32 KiB on the connections that blocks selects, in both directions.
// A delay of 0 holds the bytes until heal. They are then delivered, even if their sender has closed
// the connection.
func (w *network) slow(delay time.Duration, blocks func(*link) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blocks = blocks
	w.delay = delay
	w.healed = make(chan struct{})
}

// misdirect closes the connections to a node, and sends the other nodes' new ones to another.
func (w *network) misdirect(id, to int32) {
	w.mu.Lock()
	w.aliases = map[int32]int32{id: to}
	w.mu.Unlock()
	w.reset(id)
}

func (w *network) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.aliases = nil
	if w.blocks != nil {
		w.blocks = nil
		close(w.healed)
	}
}

func (w *network) forward(in net.Conn, to int32, p port) {
	accepted := time.Now()
	from := sync.OnceValue(func() int32 { return w.dialer(in, accepted) })
	w.mu.Lock()
	alias, misdirected := w.aliases[to]
	w.mu.Unlock()
	target := w.routes[to][p].target
	if misdirected && from() != client {
		target = w.routes[alias][p].target
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		in.Close()
		return
	}
	l := &link{to: to, port: p, in: in, out: out, from: from}
	defer context.AfterFunc(w.ctx, l.close)()
	w.mu.Lock()
	w.links[l] = true
	w.mu.Unlock()
	w.running.Go(func() { w.copy(l, in, out) })
	w.copy(l, out, in)
	w.mu.Lock()
	delete(w.links, l)
	w.mu.Unlock()
}

func (w *network) copy(l *link, dst, src net.Conn) {
	defer l.close()
	buf := make([]byte, 32<<10)
	for {
		n, err := src.Read(buf)
		w.mu.Lock()
		blocks := w.blocks
		delay := w.delay
		healed := w.healed
		w.mu.Unlock()
		switch {
		case blocks == nil || !blocks(l):
		case delay == 0:
			<-healed
		default:
			workload.Wait(w.ctx, delay)
		}
		if _, writeErr := dst.Write(buf[:n]); err != nil || writeErr != nil {
			return
		}
	}
}

// dialer returns the node that owns the other end of an accepted connection, or client. All nodes
// dial the same addresses from the same host, so only the socket distinguishes them.
func (w *network) dialer(in net.Conn, accepted time.Time) int32 {
	w.scanning.Lock()
	defer w.scanning.Unlock()
	if !w.scanned.After(accepted) { // a scan is slow, so all the links of a burst share one
		w.scanned = time.Now()
		w.dialers = w.scanDialers()
	}
	port := func(a net.Addr) int { return a.(*net.TCPAddr).Port }
	return w.dialers[fmt.Sprintf("%04X %04X", port(in.RemoteAddr()), port(in.LocalAddr()))]
}

func (w *network) scanDialers() map[string]int32 {
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		w.t.Error(err)
	}
	owners := map[string]int32{}
	for id := range w.routes {
		w.mu.Lock()
		pid := w.pids[id]
		w.mu.Unlock()
		fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, fd := range fds {
			name, _ := os.Readlink(fd)
			owners[name] = id
		}
	}
	dialers := map[string]int32{}
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if id, ok := owners["socket:["+f[9]+"]"]; ok {
			_, source, _ := strings.Cut(f[1], ":")
			_, destination, _ := strings.Cut(f[2], ":")
			dialers[source+" "+destination] = id
		}
	}
	return dialers
}
