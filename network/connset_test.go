package network

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestMaxConnectionsMakesClientsWait(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 1, MaxPerIP: 10})
		first := h.dial()
		second := h.dial()
		third := h.dial()
		second.send("ready")
		third.send("ready")
		second.wantSilence()
		first.Close()
		second.want(1)
		third.wantSilence()
		h.SetLimits(Limits{MaxConnections: 2, MaxPerIP: 10})
		third.want(1)
	})
}

func TestMaxPerIPDisconnectsClients(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{
			MaxConnections: 10, MaxPerIP: 1, IPOverrides: ResolveIPOverrides("bad, 192.0.2.2 : 2"),
		})
		first := h.dial()
		h.dial().wantClosed()
		h.dial().wantClosed()
		h.wantLog("max.connections.per.ip")
		first.Close()
		synctest.Wait()
		h.dial().wantSilence()
		h.dialFrom("192.0.2.2").wantSilence()
		h.dialFrom("192.0.2.2").wantSilence()
		h.dialFrom("192.0.2.2").wantClosed()
	})
}

func TestIdleTimeoutSparesWaitingAndSlowPeers(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.SetLimits(Limits{MaxConnections: 10, MaxPerIP: 10, MaxIdle: time.Minute})
		silent := h.dial()
		notReading := h.dial()
		waiting := h.dial()
		slow := h.dial()
		notReading.send("ready", "wait")
		waiting.send("wait")
		for piece := range slices.Chunk(slow.frame(plainVersion, "ready", 0), 3) {
			time.Sleep(50 * time.Second)
			slow.sendBytes(piece)
		}
		slow.want(1)
		silent.wantClosed()
		notReading.wantClosed()
		close(h.gate)
		waiting.want(1)
	})
}

func TestAnnouncedSizeReservesNoMemory(t *testing.T) {
	run(t, 1<<30, func(t *testing.T, h *harness) {
		h.dial().sendBytes([]byte{6, 0, 0, 0, 0, 3}) // announces 100 MB
		if held := h.Stats().RequestBytes; held == 0 || held > 2*readBufferSize {
			t.Errorf("%d bytes held", held)
		}
	})
}

func TestIncompleteRequestsDoNotDeadlock(t *testing.T) {
	run(t, 300_000, func(t *testing.T, h *harness) {
		for range 4 {
			p := h.dial()
			frame := p.frame(plainVersion, "ready", 200_000)
			go func() {
				p.Write(frame[:100_000])
				<-h.gate
				p.Write(frame[100_000:])
			}()
		}
		synctest.Wait()
		if held := h.Stats().RequestBytes; held <= 300_000 || held > 501_000 {
			t.Errorf("%d bytes held, want the limit and an overdraft", held)
		}
		close(h.gate)
		h.wantHandled(4)
	})
}

func TestLongPollHoldsNoMemory(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dial()
		p.sendBytes(p.frame(plainVersion, "poll", 10_000))
		if s := h.Stats(); s.Requests != 1 || s.RequestBytes != 0 {
			t.Errorf("stats %+v", s)
		}
	})
}

func TestMemoryPressureClosesOnlyStalledConnections(t *testing.T) {
	for name, c := range map[string]struct {
		size  int
		stall func(p *peer, size int)
	}{
		"stops sending": {10_000, func(p *peer, size int) {
			p.sendBytes(p.frame(plainVersion, "ready", size)[:size])
		}},
		"stops reading": {3_000, func(p *peer, size int) {
			first := p.frame(plainVersion, "ready", 0)
			p.sendBytes(append(first, p.frame(plainVersion, "wait", size)...))
		}},
		"waits on a large request": {maxParkedBytes, func(p *peer, size int) {
			p.sendBytes(p.frame(plainVersion, "wait", size))
		}},
		"trickles": {10_000, func(p *peer, size int) {
			p.sendBytes(p.frame(plainVersion, "ready", size)[:size])
			time.AfterFunc(stallTimeout/2, func() { p.Write([]byte{0}) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, int64(c.size)+500, func(t *testing.T, h *harness) {
				waiting := h.dial()
				stalled := h.dial()
				blocked := h.dial()
				waiting.send("wait")
				c.stall(stalled, c.size)
				start := time.Now()
				blocked.sendBytes(blocked.frame(plainVersion, "ready", 1000))
				blocked.want(1)
				if took := time.Since(start); took != stallTimeout {
					t.Errorf("blocked for %v, want %v", took, stallTimeout)
				}
				stalled.wantClosed()
				h.wantLog("hold memory")
				close(h.gate)
				waiting.want(1)
			})
		})
	}
}
