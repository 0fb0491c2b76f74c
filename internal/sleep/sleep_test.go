package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepEndsWithTheFirstEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		check := func(what string, live, wantLive bool, want time.Duration) {
			t.Helper()
			if got := time.Since(start); live != wantLive || got != want {
				t.Errorf("%s: %t after %v, want %t after %v", what, live, got, wantLive, want)
			}
		}
		closed := make(chan struct{})
		close(closed)
		check("the first channel", OrWake(ctx, time.Hour, closed, nil), true, 0)
		check("the second channel", OrWake(ctx, time.Hour, nil, closed), true, 0)
		check("the duration", For(ctx, time.Second), true, time.Second)
		check("the context", For(ctx, time.Hour), false, time.Minute)
		check("a context that is already done", For(ctx, 0), false, time.Minute)
	})
}
