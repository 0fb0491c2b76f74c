package replication

import (
	"errors"
	"math"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// maxUnacknowledged is how many responses that have arrived together share an acknowledgement.
const maxUnacknowledged = 32

// stream is a tail fetcher's state while its connection is a replication stream.
type stream struct {
	consumed int64     // bytes of records since the last request
	sent     time.Time // of the last request
	asked    time.Time // for a sign of life; zero if one has come since
}

// askForStream makes the request open a stream if the leader can. A minimum size asks for batches
// that only a long poll can collect.
func (f *fetcher) askForStream() {
	f.req.UnknownTags = kmsg.Tags{}
	if f.kind == tailFetcher && f.session.epoch == 0 &&
		f.req.MinBytes == 1 {
		protocol.PutStream(&f.req)
	}
}

// continueStream tells the leader what has changed, and applies the responses that arrive next.
func (f *fetcher) continueStream() error {
	s := &f.session
	req := &f.req
	now := time.Now()
	interval := max(f.pollInterval(f.stream.sent), shortPoll)
	req.UnknownTags = kmsg.Tags{}
	req.MaxWaitMillis = 0
	if now.Sub(f.stream.sent) >= interval {
		req.MaxWaitMillis = 1
		if f.stream.asked.IsZero() {
			f.stream.asked = now
		}
	}
	if len(req.Topics)+len(req.ForgottenTopics) > 0 || req.MaxWaitMillis > 0 ||
		f.stream.consumed > 0 {
		req.MinBytes = int32(min(f.stream.consumed, math.MaxInt32))
		f.stream.consumed = 0
		f.stream.sent = now
		if err := f.link.check(f.link.send(req, now.Add(f.link.timeout()))); err != nil {
			return err
		}
	}
	until := f.stream.sent.Add(interval)
	if len(s.waiting) > 0 && s.nextRetry.Before(until) {
		until = s.nextRetry
	}
	switch err := f.link.await(until, until, 0); {
	case err == errInterrupted:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded) &&
		(f.stream.asked.IsZero() || time.Since(f.stream.asked) < f.link.timeout()):
		return nil
	case err != nil:
		return f.link.check(err)
	}
	f.stream.asked = time.Time{}
	for range maxUnacknowledged {
		id, err := f.link.receive(&f.resp)
		err = f.link.check(err)
		if err != nil {
			return err
		}
		if f.resp.SessionID != protocol.StreamSession {
			return f.link.check(kerr.FetchSessionIDNotFound)
		}
		f.stream.consumed += recordBytes(&f.resp)
		if err := f.applyResponse(id); err != nil || f.link.in.Buffered() == 0 {
			return err
		}
	}
	return nil
}

// continues reports whether a stream's response with that correlation id belongs to the current
// subscription of x. Responses to an earlier one may still be on their way.
func (x *slot) continues(correlationID int32) bool {
	if x.subscribing && (correlationID-x.subscribedBy)&math.MaxInt32 < math.MaxInt32/2 {
		x.subscribing = false
	}
	return !x.fresh && !x.subscribing
}
