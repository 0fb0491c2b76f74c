package network

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMuteDelaysOnlyLaterRequests(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 9, MaxPerIP: 9, MaxIdle: time.Second})
		p := h.dial()
		began := time.Now()
		p.send("mute", "mute later")
		p.want(1)
		h.dial().wantServed()
		wantElapsed(t, began, 0)
		h.wantHandled(2)
		if n := h.Stats().RequestBytes; n != 0 {
			t.Errorf("a muted connection holds %d bytes", n)
		}
		time.Sleep(time.Minute)
		h.wantHandled(3)
		close(h.gate) // mutes while the reader is in a read
		p.want(2)
		synctest.Wait()
		p.send("mute", "")
		p.want(3)
		wantElapsed(t, began, 2*time.Minute)
		h.Drain(t.Context())
		p.wantClosed()
	})
}
