package recall

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"oncelog/protocol"
)

func TestWhoObeys(t *testing.T) {
	const old = 2 * time.Hour
	for name, row := range map[string]struct {
		Single
		proven bool
		want   error
	}{
		"a backup":        {Single{ClusterID: "a", UsedFor: old}, false, nil},
		"a new directory": {Single{ClusterID: "b", UsedFor: newFor - 1}, false, nil},
		"an unused one":   {Single{ClusterID: "b"}, false, nil},
		"a successor":     {Single{ClusterID: "b", UsedFor: newFor}, false, errEstablished},

		"a secured backup": {Single{ClusterID: "a", Secured: true, UsedFor: old}, true, nil},
		"a stranger":       {Single{ClusterID: "a", Secured: true}, false, errUnproven},
		"the same key":     {Single{ClusterID: "b", Secured: true}, true, errUnproven},
	} {
		if got := row.objection(&Call{ClusterID: "a"}, row.proven); got != row.want {
			t.Errorf("%s: got %v, want %v", name, got, row.want)
		}
	}
}

// A port serves the calls of a test. Without a function it refuses connections.
type port struct {
	mu    sync.Mutex
	serve func(net.Conn)
	dials int
}

func (p *port) set(serve func(net.Conn)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.serve = serve
}

func (p *port) takeDials() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.dials
	p.dials = 0
	return n
}

func (p *port) dial(context.Context, string, string) (net.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dials++
	serve := p.serve
	if serve == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		io.ReadFull(far, make([]byte, len(protocol.RecallMagic)))
		serve(far)
	}()
	return near, nil
}

func (p *port) caller(secrets ...string) *Caller {
	c := &Caller{
		Dial: p.dial, ClusterID: func() string { return "a" }, Log: slog.New(slog.DiscardHandler),
	}
	for _, secret := range secrets {
		c.Secrets = append(c.Secrets, []byte(secret))
	}
	return c
}

func answering(s Single) func(net.Conn) {
	return func(conn net.Conn) { s.Answer(context.Background(), conn) }
}

var secured = Single{ClusterID: "a", Secured: true, Secrets: [][]byte{[]byte("x"), []byte("y")}}

func TestSecuredNodeNeedsOneSharedSecret(t *testing.T) {
	p := &port{serve: answering(secured)}
	for secrets, want := range map[string]Sighting{
		"":    {Occupant: SingleRunning},
		"z":   {Occupant: SingleRunning},
		"z y": {Occupant: SingleStopped, ClusterID: "a"},
	} {
		got, err := p.caller(strings.Fields(secrets)...).call(t.Context(), Target{})
		if got != want || err != nil {
			t.Errorf("with %q: got %+v and %v, want %+v", secrets, got, err, want)
		}
	}
}

// A recording of a call that has stopped a node is played to that node again.
func TestReplayIsUseless(t *testing.T) {
	var recording bytes.Buffer
	p := &port{serve: func(conn net.Conn) {
		secured.Answer(t.Context(), script{conn, io.TeeReader(conn, &recording), conn})
	}}
	if got, _ := p.caller("x").call(t.Context(), Target{}); got.Occupant != SingleStopped {
		t.Fatalf("the first call finds %v", got)
	}
	call, objection := secured.Answer(t.Context(), script{nil, &recording, io.Discard})
	if call == nil || objection != errUnproven {
		t.Errorf("got %v and the objection %v", call, objection)
	}
}

type script struct {
	net.Conn
	in  io.Reader
	out io.Writer
}

func (s script) Read(b []byte) (int, error)  { return s.in.Read(b) }
func (s script) Write(b []byte) (int, error) { return s.out.Write(b) }

func TestCallerAdaptsToWhatItFinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(port)
		c := p.caller()
		defer c.Close()
		target := Target{NodeID: 2, Address: "host:9092"}
		c.Set([]Target{target, target})
		time.Sleep(time.Millisecond) // the steps end between two calls
		for _, step := range []struct {
			serve func(net.Conn)
			dials int // in 20 seconds
			found Occupant
		}{
			{nil, 200, Nothing},
			{func(conn net.Conn) { io.Copy(io.Discard, conn) }, 4, Unknown},
			{func(conn net.Conn) { AnswerAsMember(t.Context(), conn) }, 10, Member},
			{answering(Single{ClusterID: "b\n", UsedFor: newFor}), 10, SingleRunning},
			{nil, 200, Nothing},
			{answering(Single{ClusterID: "a"}), 200, SingleStopped},
			{nil, 200, SingleStopped},
			{func(net.Conn) {}, 200, SingleStopped}, // a port forwarder
		} {
			p.set(step.serve)
			time.Sleep(2 * callTimeout)
			p.takeDials()
			time.Sleep(20 * time.Second)
			dials := p.takeDials()
			seen := c.Sightings()
			if dials != step.dials || len(seen) != 1 || seen[0].Occupant != step.found {
				t.Errorf("got %d dials and %v, want %d and %d", dials, seen, step.dials, step.found)
			}
		}
		c.Set(nil)
		time.Sleep(time.Minute)
		if dials := p.takeDials(); dials != 0 || c.Sightings() != nil {
			t.Errorf("without targets: %d dials, and %v", dials, c.Sightings())
		}
	})
}

func TestHangUpCountsAsAClosedPort(t *testing.T) {
	for _, cause := range []error{io.EOF, syscall.ECONNRESET, syscall.EPIPE} {
		conn := script{nil, iotest.ErrReader(cause), io.Discard}
		found, _, err := new(port).caller().exchange(conn, 1)
		if found != Nothing || !isClosed(err) {
			t.Errorf("%v: got %v and %v", cause, found, err)
		}
	}
}

func TestSilentCallerIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, far := net.Pipe()
		began := time.Now()
		call, _ := new(Single).Answer(t.Context(), far)
		if call != nil || time.Since(began) != callTimeout {
			t.Errorf("got %v after %v", call, time.Since(began))
		}
	})
}

// No bytes stop a secured node, and no answer puts a control character before a person.
func FuzzCall(f *testing.F) {
	for _, messages := range [][]any{
		{Call{ClusterID: "a", Proofs: [][]byte{nil, {1}}}},
		{Call{ClusterID: strings.Repeat("a", maxMessageBytes)}},
		{greeting{Nonce: "n"}, answer{ClusterID: "\x1b[2J"}},
	} {
		var seed bytes.Buffer
		for _, m := range messages {
			write(&seed, m)
		}
		f.Add(seed.Bytes())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		in := bytes.NewReader(data)
		call, objection := secured.Answer(context.Background(), script{nil, in, io.Discard})
		if call != nil && objection == nil || len(data)-in.Len() > 2+maxMessageBytes {
			t.Errorf("got %v after %d bytes", call, len(data)-in.Len())
		}
		in.Reset(data)
		_, id, _ := new(port).caller("x").exchange(script{nil, in, io.Discard}, 1)
		if slices.ContainsFunc([]byte(id), func(b byte) bool { return b < ' ' }) {
			t.Errorf("the cluster id is %q", id)
		}
	})
}
