package main

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// proxy forwards the connections of l to address until l is closed. Each direction is delayed by
// half of rtt, which holds nanoseconds.
func proxy(l net.Listener, address string, rtt *atomic.Int64) {
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", address)
		if err != nil {
			in.Close()
			continue
		}
		go copyDelayed(out, in, rtt)
		go copyDelayed(in, out, rtt)
	}
}

// copyDelayed copies src to dst and then closes dst. The delays of successive reads overlap, so
// they do not limit the rate.
func copyDelayed(dst, src net.Conn, rtt *atomic.Int64) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	inFlight := make(chan chunk, 4096) // reading blocks when it is full
	go func() {
		defer close(inFlight)
		for buf := make([]byte, 256<<10); ; {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			inFlight <- chunk{time.Now().Add(time.Duration(rtt.Load() / 2)), slices.Clone(buf[:n])}
		}
	}()
	for c := range inFlight {
		if wait := time.Until(c.due); wait > 0 {
			pause(context.Background(), wait)
		}
		dst.Write(c.data) // after an error, the opposite copy closes src
	}
	dst.Close()
}
