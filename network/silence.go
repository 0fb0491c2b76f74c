package network

import (
	"math"
	"sync/atomic"
	"time"
)

// A silenceWatch is the state of [Request.CloseIfSilent].
type silenceWatch struct {
	timer *time.Timer
	ended atomic.Bool
}

// CloseIfSilent calls due after each interval, until the client sends another request. It closes
// the connection once due returns true. While a response is outstanding, due is not called. Only
// Handle may call CloseIfSilent, and due runs on another goroutine.
func (r *Request) CloseIfSilent(interval time.Duration, due func() bool) {
	c := r.conn
	if c == nil {
		return
	}
	c.endSilence()
	w := new(silenceWatch)
	// The timer starts only after w.timer is set, because its function reads that field.
	w.timer = time.AfterFunc(math.MaxInt64, func() {
		switch {
		case w.ended.Load():
		case c.unanswered.Load() == 0 && due():
			c.close()
		default:
			w.timer.Reset(interval)
		}
	})
	w.timer.Reset(interval)
	c.silence = w
}

func (c *conn) endSilence() {
	if c.silence != nil {
		c.silence.ended.Store(true)
		c.silence.timer.Stop()
		c.silence = nil
	}
}
