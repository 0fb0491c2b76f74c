package network

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDrainCompletesAcceptedRequests(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		idle := h.dial()
		midRequest := h.dial()
		polling := h.dial()
		waiting := h.dial()
		midRequest.sendBytes(midRequest.frame(plainVersion, "ready", 100)[:50])
		polling.send("poll")
		waiting.send("wait", "ready")
		h.Drain(t.Context())
		idle.wantClosed()
		midRequest.wantClosed()
		polling.want(1)
		polling.wantClosed()
		waiting.send("ready")
		close(h.gate)
		waiting.want(1, 2)
		waiting.wantClosed()
		h.wantHandled(3)
	})
}

func TestCloseAbortsConnectionsAtItsDeadline(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 3, MaxPerIP: 10})
		var peers []*peer
		for _, action := range []string{"ready", "wait", "block", "never accepted"} {
			p := h.dial()
			p.send(action)
			peers = append(peers, p)
		}
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h.Drain(ctx)
		h.Close(ctx)
		if took := time.Since(start); took != time.Minute {
			t.Errorf("stopped after %v", took)
		}
		for _, p := range peers {
			p.wantClosed()
		}
	})
}

func TestAcceptIsRetriedWithBackoff(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		start := time.Now()
		for range 3 {
			h.listener.Offer(nil)
		}
		p := h.dial()
		p.send("ready")
		p.want(1)
		if took := time.Since(start); took != 7*minAcceptBackoff {
			t.Errorf("accepted after %v", took)
		}
	})
}

func TestCallNeedsNoConnection(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		close(h.gate)
		h.stream = &sectionResponse{src: bytes.NewReader(make([]byte, 8)), size: 8}
		for action, ok := range map[string]bool{
			"ready": true, "wait": true, "announce and block": true, "stream": true,
			"silent": false, "panic": false, "panic later": false,
		} {
			resp, err := h.Call(t.Context(), h.listeners[0], request(plainVersion, action, 0))
			if _, decoded := resp.(*kmsg.ProduceResponse); decoded != ok || (err == nil) != ok {
				t.Errorf("%s: response %T, error %v", action, resp, err)
			}
		}
	})
}
