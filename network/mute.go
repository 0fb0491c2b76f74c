package network

import "time"

// Mute delays the connection's further requests until d has passed (KIP-219). Responses still leave
// at once. Handle and waits may call it; of several mutes, the one that ends last counts.
func (r *Request) Mute(d time.Duration) {
	c := r.conn
	if c == nil || d <= 0 {
		return
	}
	c.watcher.Muted(r, d)
	until := int64(c.clock.now() + d)
	for {
		old := c.mutedUntil.Load()
		if old >= until || c.mutedUntil.CompareAndSwap(old, until) {
			return
		}
	}
}

// nextFrame reads a frame once the connection is not muted. It checks after the first bytes have
// arrived, because a wait may mute during that read, and before the frame takes any memory.
func (c *conn) nextFrame() (frame, error) {
	if err := c.frames.fill(sizeLen); err != nil {
		return frame{}, err
	}
	for {
		until := time.Duration(c.mutedUntil.Load())
		if until == 0 || until <= c.clock.now() {
			return c.frames.next(c.ctx)
		}
		if err := c.flushIfOwner(); err != nil {
			return frame{}, err
		}
		if !c.pause(c.ctx, until-c.clock.now()) {
			return frame{}, errStopReading
		}
	}
}
