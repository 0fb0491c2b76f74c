package network

import (
	"crypto/tls"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"time"
)

// disabledTunings lists the scheduler tunings to turn off. It is set by the linker, for benchmarks
// only; see tests/bench/README.md.
var disabledTunings string

// scheduler adapts the Go scheduler to the request pattern. It affects speed only.
type scheduler struct {
	sysmon      *sysmonKeeper
	inlineSync  bool
	responseSeq *atomic.Int64 // counts the writes of all connections
	blockedSeq  atomic.Int64  // counts the requests that waited for an fsync
}

func newScheduler(stop <-chan struct{}) *scheduler {
	s := &scheduler{inlineSync: !strings.Contains(disabledTunings, "inline")}
	if !strings.Contains(disabledTunings, "sysmon") {
		s.sysmon = &sysmonKeeper{stop: stop}
	}
	if !strings.Contains(disabledTunings, "yield") {
		s.responseSeq = new(atomic.Int64)
	}
	return s
}

// noteRequest records the arrival of a request.
func (s *scheduler) noteRequest(now time.Duration) {
	if s.sysmon != nil {
		s.sysmon.noteRequest(now)
	}
}

// Track returns conn, which this process has dialed, with its writes counted like requests. A
// follower's load arrives on such connections, and needs the same tuning.
func (s *Service) Track(conn net.Conn) net.Conn {
	socket := conn
	if secured, ok := conn.(*tls.Conn); ok {
		socket = secured.NetConn()
	}
	if _, ok := socket.(*net.TCPConn); !ok {
		return conn
	}
	return trackedConn{conn, &s.shared}
}

type trackedConn struct {
	net.Conn
	shared *shared
}

func (c trackedConn) Write(b []byte) (int, error) {
	c.shared.scheduler.noteRequest(c.shared.clock.now())
	return c.Conn.Write(b)
}

// noteBlocked records that a request waits for an fsync.
func (s *scheduler) noteBlocked(streak *syncStreak) {
	seq := s.blockedSeq.Add(1)
	if seq != streak.last+1 {
		streak.first = seq
	}
	streak.last = seq
	if s.sysmon != nil {
		s.sysmon.noteBlocked()
	}
}

// syncStreak is a run of consecutive blockedSeq values that belong to one connection.
type syncStreak struct{ first, last int64 }

const minSyncStreak = 16

// canSyncInline reports whether no other connection has needed an fsync recently. Inline syncs
// among several connections raise their tail latency.
func (s *scheduler) canSyncInline(streak syncStreak) bool {
	return s.inlineSync &&
		streak.last-streak.first >= minSyncStreak && streak.last == s.blockedSeq.Load()
}

// beforeWrite yields the processor if many other connections are busy.
func (s *scheduler) beforeWrite(p *yieldPolicy, now time.Duration) {
	if s.responseSeq != nil && p.shouldYield(s.responseSeq, now) {
		runtime.Gosched()
	}
}
