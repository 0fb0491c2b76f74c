package network

import (
	"net"
	"slices"
	"testing"
)

func TestResponsesKeepRequestOrderWhileWaitsOverlap(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dial()
		p.send("ready", "wait", "ready", "silent", "wait", "ready")
		p.want(1)
		h.wantHandled(6)
		p.wantSilence()
		close(h.gate)
		p.want(2, 3, 5, 6)
		p.send("ready")
		p.want(7)
	})
}

func TestReadyResponsesShareAWrite(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dial()
		p.send("ready", "ready", "ready")
		const responseLen = 16
		if n, err := p.Read(make([]byte, 1024)); n != 3*responseLen {
			t.Errorf("first write has %d bytes, want %d; error %v", n, 3*responseLen, err)
		}
	})
}

func TestBlockingHandlerDoesNotDelayEarlierResponses(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		byRoute := h.dial()
		byCall := h.dial()
		first := byRoute.frame(plainVersion, "ready", 0)
		byRoute.sendBytes(append(first, byRoute.frame(blockingVersion, "block", 0)...))
		byCall.send("ready", "announce and block")
		byRoute.want(1)
		byCall.want(1)
		close(h.gate)
		byRoute.want(2)
		byCall.want(2)
	})
}

func TestFullPipelineBlocksOnlyItsReader(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		const n = 4 * maxPipelined
		p := h.dial()
		other := h.dial()
		p.send(slices.Repeat([]string{"wait"}, n)...)
		h.wantHandled(maxPipelined + 2) // the writer and the reader each hold one more
		other.send("ready")
		other.want(1)
		close(h.gate)
		for id := range int32(n) {
			p.want(id + 1)
		}
	})
}

func TestHalfCloseDeliversReadyResponsesAndCancelsWaits(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dial()
		p.send("ready", "ready", "wait")
		p.outgoing.Close()
		p.want(1, 2)
		p.wantClosed()
	})
}

func TestHalfCloseWithinARequestIsAProtocolError(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dial()
		p.sendBytes([]byte{0, 0, 1, 0, 0, 3, 0, 1})
		p.outgoing.Close()
		p.wantClosed()
		h.wantLog("4 of 256")
	})
}

func TestDisconnectFollowsEarlierResponses(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		close(h.gate)
		for _, first := range []string{"ready", "wait"} {
			p := h.dial()
			p.send(first, "disconnect", "ready")
			p.want(1)
			p.wantClosed()
		}
	})
}

func TestRouteCanRespondOrRejectWithoutTheHandler(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dial()
		p.sendBytes(p.frame(cannedVersion, "ready", 0))
		if body := p.want(1); len(body) != 4 {
			t.Errorf("body %x is not encoded at version 0", body)
		}
		p.sendBytes(p.frame(unservedVersion, "ready", 0))
		p.wantClosed()
		h.wantLog("no such route")
		h.wantHandled(0)
	})
}

func TestPanicClosesOnlyItsConnection(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		other := h.dial()
		for _, action := range []string{"panic", "panic later"} {
			p := h.dial()
			p.send(action)
			p.want(1)
			p.wantClosed()
			h.wantLog("harness_test.go")
		}
		socket, _ := net.Pipe()
		h.listener.Offer(panickingConn{socket})
		h.wantLog("connection panicked")
		other.send("ready")
		other.want(1)
	})
}

type panickingConn struct{ net.Conn }

func (panickingConn) Read([]byte) (int, error) { panic("broken") }
