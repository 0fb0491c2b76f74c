package network

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/protocol"
)

func TestMemoryIsGrantedInArrivalOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryPool(100)
		acquire := func(ctx context.Context, n int64, partial bool) chan error {
			done := make(chan error, 1)
			go func() {
				_, err := m.acquire(ctx, n, partial)
				done <- err
			}()
			synctest.Wait()
			return done
		}
		want := func(done chan error, want error) {
			t.Helper()
			if err := <-done; err != want {
				t.Fatalf("acquire returned %v, want %v", err, want)
			}
		}
		want(acquire(t.Context(), 80, false), nil)
		ctx, cancel := context.WithCancel(t.Context())
		first := acquire(ctx, 50, false)
		second := acquire(t.Context(), 20, false)
		if len(second) > 0 {
			t.Error("the second waiter overtook the first")
		}
		cancel()
		want(first, errStopping)
		want(second, nil)

		third := acquire(t.Context(), 70, true)
		fourth := acquire(t.Context(), 70, true)
		want(third, nil)
		if len(fourth) > 0 {
			t.Error("two overdraft holders")
		}
		m.release(70, true)
		want(fourth, nil)
		m.release(170, true)
		if m.inUse() != 0 {
			t.Errorf("%d bytes are held", m.inUse())
		}
	})
}

func TestStalledOverdraftHolderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, peer := net.Pipe()
		defer peer.Close()
		m := newMemoryPool(10_000)
		r := &frameReader{
			conn: socket, memory: m, maxBytes: 1 << 20, onRead: func(int) {},
			in: make([]byte, readBufferSize), first: true,
		}
		go peer.Write(append([]byte{0, 0, 0xff, 0}, make([]byte, 12_000)...))
		begin := time.Now()
		_, err := r.next(t.Context())
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(begin) != overdraftTimeout {
			t.Errorf("ended after %v: %v", time.Since(begin), err)
		}
		if m.inUse() != 0 || m.overdrawn {
			t.Errorf("%d bytes are held, overdraft %v", m.inUse(), m.overdrawn)
		}
	})
}

func TestTryAcquireLeavesHalf(t *testing.T) {
	m := newMemoryPool(100)
	if m.tryAcquire(51) || !m.tryAcquire(50) || m.tryAcquire(1) {
		t.Errorf("%d of 100 bytes are held", m.inUse())
	}
	m.release(50, false)
	if m.inUse() != 0 {
		t.Errorf("%d bytes are held", m.inUse())
	}
}

func TestDecodingIsChargedAndReleased(t *testing.T) {
	m := newMemoryPool(1 << 20)
	f := &frameReader{memory: m, onRead: func(int) {}}
	for range 2 {
		const size = minDecodeCharge / protocol.DecodeFactor * 4
		fr := frame{buffer: newBuffer(size), held: size}
		fr.buffer.b = fr.buffer.b[:size]
		f.held.Add(size)
		m.overdraw(size)
		if err := f.chargeDecoding(t.Context(), &fr); err != nil {
			t.Fatal(err)
		}
		if want := int64(size * (1 + protocol.DecodeFactor)); m.inUse() != want ||
			f.held.Load() != want || !fr.overdraftHolder {
			t.Errorf("%d bytes are held, %d by the connection, overdraft %v",
				m.inUse(), f.held.Load(), fr.overdraftHolder)
		}
		f.free(fr)
		if m.inUse() != 0 || f.held.Load() != 0 || m.overdrawn {
			t.Errorf("%d bytes are still held, %d by the connection, overdraft %v",
				m.inUse(), f.held.Load(), m.overdrawn)
		}
	}
}
