package replication

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	// minStallTimeout is how long a connection may make no progress beyond a request's long poll.
	// It doubles with each consecutive timeout, up to replica.socket.timeout.ms.
	minStallTimeout = 3 * time.Second
	// interruptGrace gives a busy leader time to respond, so that an interrupt need not close the
	// connection.
	interruptGrace = 3 * time.Millisecond
	// shortPoll is the longest wait that is cheaper than a new connection and session.
	shortPoll = 10 * time.Millisecond
	// readAheadBytes lets one read return a small response. Larger ones bypass this buffer.
	readAheadBytes = 32 << 10
)

// errInterrupted ends a long poll that lacks a newly assigned partition.
var errInterrupted = errors.New("long poll interrupted")

// A link is a fetcher's connection to a leader. It is owned by the fetcher's goroutine, except for
// interrupt and resume.
type link struct {
	options  *FollowerOptions
	leader   int32
	clientID string

	conn         net.Conn    // nil if there is none
	expires      time.Time   // zero if conn may be used forever
	stopClose    func() bool // detaches conn from the context that closes it
	in           *bufio.Reader
	awaiting     bool // no byte of the response has arrived, and the read deadline is set
	stallTimeout time.Duration
	lastID       int32
	out          []byte
	frame        []byte // the last response

	mu struct {
		sync.Mutex
		interrupted bool
		parked      net.Conn      // conn while it awaits a response; else nil
		pollEnd     time.Time     // when the leader will respond at the latest
		grace       time.Duration // of an interrupt
	}
}

// interrupt ends the current or next long poll with errInterrupted, unless that is about to end.
func (l *link) interrupt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.interrupted {
		l.mu.interrupted = true
		l.shortenLocked()
	}
}

// resume cancels interrupt.
func (l *link) resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.interrupted = false
}

func (l *link) shortenLocked() {
	if l.mu.parked != nil && (l.mu.grace == 0 || time.Until(l.mu.pollEnd) > shortPoll) {
		_ = l.mu.parked.SetReadDeadline(time.Now().Add(l.mu.grace))
	}
}

// usable reports whether there is a connection that will outlast a request.
func (l *link) usable() bool {
	return l.conn != nil && (l.expires.IsZero() || time.Now().Before(l.expires))
}

// connect dials unless the current connection is usable. Canceling ctx closes the connection.
func (l *link) connect(ctx context.Context) error {
	if l.usable() {
		return nil
	}
	l.close()
	dial, cancel := context.WithTimeout(ctx, l.timeout())
	defer cancel()
	conn, lifetime, err := l.options.Connect(dial, l.leader)
	if err != nil {
		if dial.Err() != nil {
			l.stallTimeout = 2 * l.timeout()
		}
		return err
	}
	l.conn = conn
	l.expires = time.Time{}
	if lifetime > 0 {
		l.expires = time.Now().Add(lifetime - lifetime/4)
	}
	l.stopClose = context.AfterFunc(ctx, func() { _ = conn.Close() })
	l.in = bufio.NewReaderSize(l, readAheadBytes)
	return nil
}

func (l *link) close() {
	if l.conn != nil {
		l.stopClose()
		_ = l.conn.Close()
		l.conn = nil
	}
}

func (l *link) timeout() time.Duration {
	limit := time.Duration(l.options.Config().Int("replica.socket.timeout.ms")) * time.Millisecond
	return min(max(l.stallTimeout, minStallTimeout), limit)
}

// request sends req, which the leader may hold for wait, and decodes the response into resp. The
// bytes of resp are valid until the next request. An error closes the connection.
func (l *link) request(req kmsg.Request, resp kmsg.Response, wait time.Duration) error {
	pollEnd := time.Now().Add(wait)
	deadline := pollEnd.Add(l.timeout())
	err := l.send(req, deadline)
	if err == nil {
		err = l.await(pollEnd, deadline, interruptGrace)
	}
	if err != nil {
		return l.check(err)
	}
	resp.SetVersion(req.GetVersion())
	id, err := l.receive(resp)
	if err == nil && id != l.lastID {
		err = fmt.Errorf("response lacks the correlation id %d", l.lastID)
	}
	return l.check(err)
}

// check returns err, and closes the connection unless it is nil.
func (l *link) check(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		l.stallTimeout = 2 * l.timeout()
	}
	if err != nil {
		l.close()
	}
	return err
}

// nextID returns the correlation id of the next request.
func (l *link) nextID() int32 { return (l.lastID + 1) & math.MaxInt32 }

func (l *link) send(req kmsg.Request, deadline time.Time) error {
	l.lastID = l.nextID()
	l.out = protocol.AppendRequest(l.out[:0], l.lastID, &l.clientID, req)
	if err := l.conn.SetWriteDeadline(deadline); err != nil {
		return err
	}
	_, err := l.conn.Write(l.out)
	return err
}

// await blocks until a response begins, which is expected by pollEnd. An interrupt ends it after
// grace.
func (l *link) await(pollEnd, deadline time.Time, grace time.Duration) error {
	if err := l.conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	long := time.Until(pollEnd) > shortPoll
	l.park(l.conn, pollEnd, grace)
	l.awaiting = true
	_, err := l.in.Peek(1)
	l.awaiting = false
	l.park(nil, pollEnd, grace)
	if errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(deadline) {
		return errInterrupted
	}
	if cap(l.frame) > readAheadBytes && long && !time.Now().Before(pollEnd) {
		l.frame = nil // the leader is idle
	}
	return err
}

// receive decodes the next response into resp, and returns its correlation id.
func (l *link) receive(resp kmsg.Response) (id int32, err error) {
	// A response may exceed its limit by its headers and one batch, which is no larger than a
	// request.
	cfg := l.options.Config()
	limit := cfg.Int("replica.fetch.response.max.bytes") + 2*cfg.Int("socket.request.max.bytes")
	frames := protocol.FrameReader{Max: int32(min(limit, math.MaxInt32)), Grow: grow}
	l.frame, err = frames.Read(l.in, l.frame)
	if err == nil {
		err = protocol.ParseResponse(l.frame, resp)
	}
	if err != nil {
		return 0, err
	}
	l.stallTimeout = 0
	return int32(binary.BigEndian.Uint32(l.frame)), nil
}

// grow leaves room, so that slightly larger responses do not allocate again.
func grow(old []byte, need int) ([]byte, error) {
	return append(make([]byte, 0, need+need/2), old...), nil
}

func (l *link) park(conn net.Conn, pollEnd time.Time, grace time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.parked = conn
	l.mu.pollEnd = pollEnd
	l.mu.grace = grace
	if l.mu.interrupted {
		l.shortenLocked()
	}
}

// Read reads from the connection. Within a response, each read has its own deadline.
func (l *link) Read(p []byte) (int, error) {
	if !l.awaiting {
		if err := l.conn.SetReadDeadline(time.Now().Add(l.timeout())); err != nil {
			return 0, err
		}
	}
	return l.conn.Read(p)
}
