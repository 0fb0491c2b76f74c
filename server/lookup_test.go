package server

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingLookupIsRepeated(t *testing.T) {
	for _, tt := range []struct {
		name                     string
		appears, lookup, connect time.Duration
		took                     time.Duration
		attempts                 int32
	}{
		{"the name appears", 1200 * time.Millisecond, 0, 0, 1500 * time.Millisecond, 4},
		{"slow lookup", 0, 1200 * time.Millisecond, 0, 1200 * time.Millisecond, 3},
		{"slow connection", 0, 0, 3 * time.Second, 3 * time.Second, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var attempts atomic.Int32
			began := time.Now()
			attempt := func(ctx context.Context, resolved func()) (net.Conn, error) {
				lookup := tt.lookup
				attempts.Add(1)
				if time.Since(began) < tt.appears {
					lookup = time.Hour
				}
				select {
				case <-time.After(lookup):
				case <-ctx.Done():
					return nil, ctx.Err()
				}
				resolved()
				time.Sleep(tt.connect)
				conn, _ := net.Pipe()
				return conn, nil
			}
			_, err := dialUntilResolved(t.Context(), attempt)
			if took := time.Since(began); err != nil || took != tt.took ||
				attempts.Load() != tt.attempts {
				t.Errorf("%s: %v after %v and %d attempts", tt.name, err, took, attempts.Load())
			}
		})
	}
}
