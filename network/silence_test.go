package network

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyASilentConnectionIsClosed(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 9, MaxPerIP: 9, MaxIdle: time.Hour})
		talking := h.dial()
		talking.send("close if silent", "")
		talking.want(1)
		talking.want(2)
		silent := h.dial()
		silent.send("close if silent")
		silent.want(1)
		time.Sleep(2500 * time.Millisecond) // due is true at its third call
		synctest.Wait()
		if n := h.Stats().Connections; n != 2 {
			t.Errorf("%d connections before the close is due", n)
		}
		time.Sleep(time.Second)
		silent.wantClosed()
		time.Sleep(time.Minute)
		talking.send("")
		talking.want(3)
	})
}
