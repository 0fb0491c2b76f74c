package sim

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// Hosts are numbered. A node's host is its id.
const (
	operatorHost = 100 // the checks and UnregisterBroker; no fault is aimed at it
	clientHost   = 101 // the first of the workloads' hosts

	brokerPort     = 9092
	controllerPort = 9093

	keepAlive  = 15 * time.Second // package net's default
	maxPackets = 150_000          // several times what most runs need
	// idlePackets is what five idle nodes send in a second. A long run may send that in addition.
	idlePackets = 500
)

func hostAddr(host, port int) *net.TCPAddr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(host)), Port: port}
}

// A route is one direction of a connection.
type route struct {
	from, to int
	dialer   int // from or to
	port     int // the one that was dialed

	key kmsg.Key // of the connection's latest request, or raftEntries
}

func (r route) reverse() route        { return route{r.to, r.from, r.dialer, r.port, r.key} }
func (r route) touches(host int) bool { return r.from == host || r.to == host }
func (r route) links(a, b int) bool   { return r.touches(a) && r.touches(b) }

// A rule disturbs the matching routes until a time.
type rule struct {
	matches func(route) bool
	until   time.Time

	stall     bool          // data arrives after until, as TCP retransmits it
	delay     time.Duration // the most that is added to the latency
	distance  time.Duration // is always added to it
	cut       float64       // the probability that a write resets its connection
	duplicate float64       // the probability that a request is delivered again
	redirect  int           // the host that a dial reaches instead, or 0
}

// A fabric is the network between all hosts.
type fabric struct {
	latency       time.Duration
	ctx           context.Context // ends the duplicates
	flooded       func(route)     // called after maxPackets
	late          sync.WaitGroup  // the duplicates
	singleMarkers bool            // a WriteTxnMarkers request may be late, but arrives only once
	promptWrites  bool            // the duplicate of a Produce request is never seconds late

	mu       sync.Mutex // also guards all stacks and conns
	rng      *rand.Rand
	stacks   map[int]*stack // the latest of each host
	rules    []rule
	lastID   int
	packets  []packet
	unbroken int // of the packets, those on connections without a reset
}

// A stack holds the sockets of one process.
type stack struct {
	net  *fabric
	host int

	listeners map[int]*listener
	conns     []*conn
	exited    bool
	silent    bool // the host has no power
}

// boot returns the stack of a new process. If the host had lost power, its peers learn that their
// connections are gone at their next retransmission, write or keep-alive probe.
func (f *fabric) boot(host int) *stack {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.stacks[host]; old != nil {
		for _, c := range old.conns {
			c.rebooted = c.lost
			if c.lost && len(c.inbox) > 0 {
				c.peer.resetLocked(f.arrivalLocked(c.route).Add(upTo(f.rng, time.Second)))
			} else if c.lost {
				c.peer.resetLocked(time.Now().Add(upTo(f.rng, keepAlive)))
			}
		}
	}
	f.stacks[host] = &stack{net: f, host: host, listeners: map[int]*listener{}}
	return f.stacks[host]
}

// exit closes the sockets, as the kernel does for a process that ends.
func (s *stack) exit() {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.exitLocked()
}

func (s *stack) exitLocked() {
	s.exited = true
	for _, port := range []int{brokerPort, controllerPort} {
		if l := s.listeners[port]; l != nil {
			l.closeLocked()
		}
	}
	for _, c := range s.conns {
		c.closeLocked()
	}
}

// powerOff closes the sockets without telling their peers.
func (s *stack) powerOff() {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.silent = true
	for _, c := range s.conns {
		c.lost = !c.closed
		c.closed = true
		c.inbox = nil
		c.signal()
	}
	s.exitLocked()
}

func (s *stack) listen(_ context.Context, _, address string) (net.Listener, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.exited {
		return nil, opError("listen", net.ErrClosed)
	}
	l := &listener{s, net.TCPAddrFromAddrPort(addr), make(chan *conn, 1024), make(chan struct{})}
	s.listeners[l.addr.Port] = l
	return l, nil
}

func (s *stack) dial(ctx context.Context, _, address string) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	r := route{s.host, int(addr.Addr().As4()[3]), s.host, int(addr.Port()), noKey}
	r.to = s.net.resolve(r)
	for {
		if !sleep(ctx, time.Until(s.net.handshake(r))) {
			return nil, opError("dial", ctx.Err())
		}
		c, err := s.tryConnect(r)
		if err != nil {
			return nil, err
		}
		if c != nil {
			return c, nil
		}
		sleep(ctx, time.Second)
	}
}

// resolve returns the host that a dial reaches.
func (f *fabric) resolve(r route) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.rules {
		if rule.redirect != 0 && !passed(rule.until) && rule.matches(r) {
			return rule.redirect
		}
	}
	return r.to
}

// handshake returns when a dial that starts now is answered.
func (f *fabric) handshake(r route) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	there := f.arrivalLocked(r)
	back := f.arrivalLocked(r.reverse())
	return slices.MaxFunc([]time.Time{there, back}, time.Time.Compare).Add(f.latency)
}

// tryConnect returns nil and no error if the other host is silent.
func (s *stack) tryConnect(r route) (*conn, error) {
	f := s.net
	f.mu.Lock()
	defer f.mu.Unlock()
	target := f.stacks[r.to]
	if s.exited {
		return nil, opError("dial", net.ErrClosed)
	}
	if target == nil && s.host >= clientHost {
		// A client tries its seeds in turn, and some are nodes that a run may never start.
		return nil, opError("dial", syscall.EHOSTUNREACH)
	}
	if target == nil || target.silent {
		return nil, nil
	}
	l := target.listeners[r.port]
	if l == nil || len(l.backlog) == cap(l.backlog) {
		return nil, opError("dial", syscall.ECONNREFUSED)
	}
	f.lastID++
	end := func(s *stack, r route, local, remote *net.TCPAddr) *conn {
		c := &conn{
			net: f, id: f.lastID, route: r, local: local, remote: remote,
			wake: make(chan struct{}, 1), timer: time.NewTimer(time.Hour),
		}
		c.timer.Stop()
		s.conns = append(s.conns, c)
		return c
	}
	local := hostAddr(s.host, 10000+f.lastID)
	client := end(s, r, local, l.addr)
	server := end(target, r.reverse(), l.addr, local)
	client.peer = server
	server.peer = client
	l.backlog <- server
	return client, nil
}

func (f *fabric) add(r rule) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = append(slices.DeleteFunc(f.rules, func(r rule) bool { return passed(r.until) }), r)
}

// arrivalLocked returns when data that is sent now arrives.
func (f *fabric) arrivalLocked(r route) time.Time {
	at := time.Now()
	delay := f.latency + upTo(f.rng, f.latency)
	for _, rule := range f.rules {
		if !passed(rule.until) && rule.matches(r) {
			if rule.stall && rule.until.After(at) {
				at = rule.until
			}
			delay += rule.distance + upTo(f.rng, rule.delay)
		}
	}
	return at.Add(delay)
}

// transmitLocked sends the data of one write, subject to the rules.
func (f *fabric) transmitLocked(c *conn, data []byte) {
	request := c.route.from == c.route.dialer
	if request {
		c.route.key = keyOf(data)
		c.peer.route.key = c.route.key
	}
	due := c.sendLocked(data)
	f.packets = append(f.packets, packet{time.Now(), due, c.id, c.route, data})
	if c.resetAt.IsZero() { // a stream repeats all that follows a loss, which is no loop
		f.unbroken++
		if f.unbroken == maxPackets+idlePackets*int(time.Since(f.packets[0].sent).Seconds()) {
			go f.flooded(c.route)
		}
	}
	if request && c.greeting == nil && data[0] == raftMagic && c.route.port == controllerPort {
		c.greeting = data
		return
	}
	once := f.singleMarkers && request && c.greeting == nil && repeatable(data) &&
		keyOf(data) == kmsg.WriteTxnMarkers
	if once && oneIn(f.rng, 10) { // it arrives after its sender has given up
		c.resetLocked(due)
		c.peer.resetLocked(due)
		f.duplicateLocked(c.route, nil, data)
		return
	}
	for _, rule := range f.rules {
		if passed(rule.until) || !rule.matches(c.route) {
			continue
		}
		if f.rng.Float64() < rule.cut {
			// The data is lost, or it arrives and the response is lost.
			c.resetLocked(due)
			c.peer.resetLocked(due.Add(time.Duration(f.rng.IntN(2)) * f.latency))
		}
		if request && !once && f.rng.Float64() < rule.duplicate &&
			(c.greeting != nil || repeatable(data)) && !isOffer(c.greeting) {
			f.duplicateLocked(c.route, c.greeting, data)
			once = true // a duplicate meets the rules too, so several of each would multiply
		}
	}
}

// raftMagic is the first byte of a raft connection. No Kafka frame starts with it.
const raftMagic = 0xff

// tlsMagic is the first byte of a TLS connection, whose requests no fault can read or repeat.
const tlsMagic = 0x16

// isOffer reports whether the dialer of a connection only answers on it. A copy of an answer would
// arrive before its question, and show a dead process as alive.
func isOffer(greeting []byte) bool { return bytes.Contains(greeting, []byte(`"offer":true`)) }

const (
	noKey       kmsg.Key = -1
	raftEntries kmsg.Key = -2
)

// keyOf returns the key of data if it is one request.
func keyOf(data []byte) kmsg.Key {
	if len(data) >= 8 && int(binary.BigEndian.Uint32(data)) == len(data)-4 {
		return kmsg.Key(binary.BigEndian.Uint16(data[4:]))
	}
	if bytes.Contains(data, []byte("AppendedAt")) { // a field of raft.Log
		return raftEntries
	}
	return noKey
}

// repeatable reports whether data is one request that may be delivered at any later time. That
// excludes UnregisterBroker, forwarded or not: it would remove the node's replacement. It also
// excludes a ShareFetch that opens a session: each would acquire records for nobody, until the
// delivery limit archives them.
func repeatable(data []byte) bool {
	key := keyOf(data)
	if key == kmsg.ShareFetch {
		h, body, _ := protocol.ParseRequestHeader(data[4:])
		req, err := protocol.ParseRequest(h, body)
		return err == nil && req.(*kmsg.ShareFetchRequest).ShareSessionEpoch != 0
	}
	return key >= 0 && key != kmsg.Envelope && key != kmsg.UnregisterBroker
}

const maxLateness = 3 * time.Second

// duplicateLocked delivers a request again on a new connection, soon or seconds later.
func (f *fabric) duplicateLocked(r route, greeting, request []byte) {
	after := upTo(f.rng, pick(f.rng, 10*time.Millisecond, 300*time.Millisecond, maxLateness))
	if f.promptWrites && keyOf(request) == kmsg.Produce {
		after = min(after, 100*time.Millisecond)
	}
	replayer := &stack{net: f, host: r.from}
	f.late.Go(func() {
		pauseWith(nil)
		ctx, cancel := context.WithTimeout(f.ctx, after+time.Second)
		defer cancel()
		sleep(ctx, after)
		c, err := replayer.dial(ctx, "tcp", hostAddr(r.to, r.port).String())
		if err != nil {
			return
		}
		defer c.Close()
		c.SetReadDeadline(time.Now().Add(time.Second))
		for _, data := range [][]byte{greeting, request} {
			if data != nil {
				c.Write(data)
				c.Read(make([]byte, 512))
			}
		}
	})
}

// reset resets the connections of a host.
func (f *fabric) reset(host int) { f.resetIf(host, func(route) bool { return true }) }

func (f *fabric) resetIf(host int, match func(route) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.stacks[host].conns {
		if !c.closed && !c.route.touches(operatorHost) && match(c.route) {
			c.resetLocked(time.Now())
			c.peer.resetLocked(f.arrivalLocked(c.route))
		}
	}
}
