package mirror

import (
	"context"
	"sync"
	"time"

	"oncelog/cluster"
)

// No client reads the internal topics of a mirror, so their damage would show only when the
// coordinators load them after the promotion. A cutover therefore has every node read them first.
// Of the other topics, the nodes read the end of each segment, which shows a missing one.

// rereadWait lets one poll cover the reading of small topics.
const rereadWait = 200 * time.Millisecond

// A rereader passes the director's requests to the goroutine that reads replicas.
type rereader struct {
	wake chan struct{} // capacity 1; a signal is dropped if one is waiting

	mu      sync.Mutex
	request int64         // the latest poll.Reread
	done    chan struct{} // is closed once a reading has ended that began after that request
}

// ask reports whether the reading for a request has ended. It starts one if there is none.
func (r *rereader) ask(ctx context.Context, request int64) (ended bool) {
	r.mu.Lock()
	if r.request != request {
		r.request = request
		r.done = make(chan struct{})
	}
	done := r.done
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, rereadWait)
	defer cancel()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// describeFaults adds the faults to an answer, after the reading that its poll asks for.
func (m *Mirror) describeFaults(ctx context.Context, p *poll, a *answer) {
	a.Rereading = p.Reread != 0 && !m.rereader.ask(ctx, p.Reread)
	a.Faults, _ = m.link.findFaults(m.link.node.Image())
}

// rereadInternal serves the rereader until ctx is done. Damage marks a replica, as in any read.
func (m *Mirror) rereadInternal(ctx context.Context) {
	r := &m.rereader
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		done := r.done
		r.mu.Unlock()
		select {
		case <-done:
			continue
		default:
		}
		im := m.link.node.Image()
		for replica := range m.link.replicas.All() {
			t := im.TopicByID(replica.TopicID())
			switch {
			case t == nil, t.Name == cluster.MirrorSamples:
			case t.Internal:
				replica.Mirror().ReadsWhole(ctx)
			default:
				replica.Mirror().CheckSegments(ctx)
			}
		}
		if ctx.Err() == nil {
			close(done)
		}
	}
}
