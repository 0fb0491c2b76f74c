package network

import (
	"context"
	"encoding/binary"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	loginTimeout = 10 * time.Second
	failureDelay = 2 * time.Second
	maxPending   = maxLargeLogins + 8

	goodIP  = "192.0.2.7"
	floodIP = "198.51.100.1"
)

// listen serves another listener.
func (h *harness) listen(l *Listener) memListener {
	socket := newMemListener()
	others := h.listeners
	l.Sockets = append(l.Sockets, socket)
	h.Serve([]*Listener{l})
	h.listeners = append(others, l)
	return socket
}

// listenSASL serves the listener SASL, which accepts any message but an empty one.
func (h *harness) listenSASL() memListener {
	step := func(_ context.Context, message []byte) ([]byte, *Identity, *LoginFailure) {
		if len(message) == 0 {
			return nil, nil, &LoginFailure{Cause: fmt.Errorf("no password")}
		}
		return nil, &Identity{Principal: "User:a"}, nil
	}
	return h.listen(&Listener{Name: "SASL", SASL: &SASL{
		Mechanisms: []string{"M"}, MaxFrameBytes: 512 << 10,
		Start: func(string, bool) LoginStep { return step },
	}})
}

// logIn sends a message of size bytes and reads the response.
func (p *peer) logIn(size int) *peer {
	p.t.Helper()
	for _, req := range []kmsg.Request{
		&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "M"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, size)},
	} {
		p.sendBytes(kmsg.NewRequestFormatter().AppendRequest(nil, req, 0))
		p.want(0)
	}
	return p
}

func (p *peer) wantServed() {
	p.t.Helper()
	p.send("")
	p.want(p.last)
}

func wantElapsed(t *testing.T, since time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(since); got != want {
		t.Errorf("took %v, want %v", got, want)
	}
}

func TestLoginHasADeadline(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		l := h.listenSASL()
		in := h.dialTo(l, goodIP).logIn(1)
		late := h.dialTo(l, floodIP)
		slow := h.dialTo(l, floodIP)
		slow.sendBytes([]byte{0, 0, 1, 0})
		time.Sleep(loginTimeout - failureDelay/2)
		slow.sendBytes([]byte{0})
		slow.wantSilence()
		late.logIn(0).wantClosed() // the refusal outlasts the deadline
		slow.wantClosed()
		in.wantServed()
	})
}

func TestFloodEvictsOnlyItself(t *testing.T) {
	large := append(binary.BigEndian.AppendUint32(nil, 512<<10), make([]byte, smallLoginBytes)...)
	for _, c := range []struct {
		reason        error
		all, listener int
		sends         []byte
		remain        int
	}{
		{errTooManyPending, 99, 99, nil, maxPending + 1},
		{errTooManyLarge, 99, 99, large, maxLargeLogins + 2},
		{errEvicted, 6, 99, nil, 6},
		{errEvicted, 99, 6, nil, 6},
	} {
		run(t, 1<<20, func(t *testing.T, h *harness) {
			h.SetLimits(Limits{
				MaxConnections: c.all, MaxPerIP: 99,
				PerListener: map[string]int{"SASL": c.listener},
			})
			l := h.listenSASL()
			began := time.Now()
			in := h.dialTo(l, goodIP).logIn(1)
			early := h.dialTo(l, goodIP)
			for i := range 2 * maxPending {
				h.dialTo(l, fmt.Sprintf("2001:db8::%x", i)).sendBytes(c.sends)
			}
			if s := h.Stats(); s.Connections != c.remain || s.RequestBytes != 0 {
				t.Errorf("%v: %+v, want %d connections and no memory", c.reason, s, c.remain)
			}
			in.wantServed()
			early.logIn(100 << 10).wantServed()
			h.dialTo(l, goodIP).logIn(1).wantServed()
			wantElapsed(t, began, 0)
			h.wantLog(c.reason.Error())
		})
	}
}

func TestSingleLoginKeepsItsPlaceBriefly(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 1, MaxPerIP: 9})
		l := h.listenSASL()
		began := time.Now()
		silent := h.dialTo(l, floodIP)
		in := h.dialTo(l, goodIP).logIn(1)
		wantElapsed(t, began, loginGrace)
		silent.wantClosed()
		h.dialTo(l, floodIP)
		time.Sleep(time.Minute)
		in.wantServed()
	})
}

func TestProtectedListenerEvictsOnlyAfterLogin(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 1, MaxPerIP: 9, Protected: "SASL"})
		l := h.listenSASL()
		client := h.dial()
		h.dialTo(l, floodIP).logIn(0).wantClosed()
		client.wantServed()
		first := h.dialTo(l, goodIP).logIn(1)
		first.wantServed()
		client.wantClosed()
		second := h.dialTo(l, goodIP).logIn(1)
		second.send("")
		second.wantSilence()
		first.Close()
		second.want(1)
	})
}

func TestFailuresAreLoggedOnceAMinutePerSource(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		l := h.listenSASL()
		for range 2 {
			for _, ip := range []string{goodIP, floodIP} {
				h.dialTo(l, "192.0.2.99").Close() // a port probe is not a failure
				h.dialTo(l, ip).logIn(0)
				h.dialTo(l, ip).logIn(0)
				h.wantLog(ip)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestDrainEndsLogins(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dialTo(h.listenSASL(), goodIP)
		h.Drain(t.Context())
		p.wantClosed()
		synctest.Wait()
		if len(h.logs) > 0 || len(h.pending.all.bySource) > 0 {
			t.Errorf("%d lines logged, pending: %v", len(h.logs), h.pending.all)
		}
	})
}
