package cluster

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// handOverTimeout bounds how long a stopping broker waits for the others to learn that it has
// handed over.
const handOverTimeout = time.Second

// Heartbeat handles a BrokerHeartbeat request on a clustered node.
func (c *Controller) Heartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) *kmsg.BrokerHeartbeatResponse {
	decide := func(d *decider) (*kmsg.BrokerHeartbeatResponse, []record) {
		resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
		b := d.im.Broker(req.BrokerID)
		if b == nil || b.Epoch != req.BrokerEpoch {
			resp.ErrorCode = kerr.StaleBrokerEpoch.Code
			return resp, nil
		}
		return resp, c.heartbeat(d, b, req, resp)
	}
	resp, err := proposeResult(ctx, c, decide)
	if err != nil {
		resp = req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
		resp.ErrorCode, _ = codeAndMessage(err)
	} else if resp.ErrorCode == 0 {
		c.manager.Load().noteLoad(req.BrokerID, loadOf(req))
	}
	return resp
}

// heartbeat renews the session of b, and takes at most one step towards the requested state.
func (c *Controller) heartbeat(
	d *decider, b *Broker, req *kmsg.BrokerHeartbeatRequest, resp *kmsg.BrokerHeartbeatResponse,
) []record {
	now := time.Now()
	s := c.sessions.of(b)
	s.lastHeartbeat = now
	s.offset = req.CurrentMetadataOffset
	s.declaration = declarationOf(req)
	s.logs = logReportsOf(req)
	s.holding = holdingOf(req)
	resp.IsCaughtUp = s.offset >= b.Epoch
	resp.IsFenced = b.Fenced
	gone := c.staleHeartbeat(b, s, now)
	usable := slices.DeleteFunc(slices.Clone(b.LogDirs), func(dir [16]byte) bool {
		return slices.Contains(req.OfflineLogDirs, dir)
	})
	cordons := d.setCordons(b, req.CordonedLogDirs)
	switch {
	case len(usable) > 0 && len(usable) < len(b.LogDirs):
		records, _ := d.setLogDirs(b.ID, b.Epoch, usable)
		return records
	case cordons != nil && resp.IsCaughtUp:
		return cordons
	case req.WantShutdown && b.active():
		c.options.Logger.Info("a broker hands over its partitions", slog.Int("broker", int(b.ID)))
		s.shutdownIndex = d.index
		s.shutdownAt = now
		return d.beginShutdown(b.ID)
	case req.WantShutdown || b.InControlledShutdown:
		if !b.Fenced && !c.handedOver(d, s, now) {
			return nil
		}
		resp.ShouldShutdown = true
		fallthrough
	case req.WantFence && !b.Fenced:
		resp.IsFenced = true
		return d.fence(b.ID)
	case req.WantFence:
		return d.electLongestLogs(s)
	case b.Fenced && resp.IsCaughtUp && !gone:
		c.options.Logger.Info("unfencing a broker", slog.Int("broker", int(b.ID)))
		resp.IsFenced = false
		return d.unfence(b.ID)
	}
	return append(d.enableFeatures(d.brokerVoters), d.electLongestLogs(s)...)
}

// staleHeartbeat reports whether a heartbeat may come from a process that has ended since.
func (c *Controller) staleHeartbeat(b *Broker, s *session, now time.Time) bool {
	switch {
	case !c.seemsGone(b, now):
	case s.goneSince.IsZero():
		s.goneSince = now
		return true
	case now.Sub(s.goneSince) < staleHeartbeatPeriod:
		return true
	default:
		s.trustedUntil = now.Add(trustPeriod)
	}
	s.goneSince = time.Time{}
	return false
}

// handedOver reports whether the active brokers know that the broker of s is shutting down, so that
// they no longer send clients to it.
func (c *Controller) handedOver(d *decider, s *session, now time.Time) bool {
	if s.shutdownAt.IsZero() { // The shutdown began under an earlier controller.
		s.shutdownIndex = d.im.Index
		s.shutdownAt = now
	}
	lags := func(b *Broker) bool { return b.active() && c.sessions.of(b).offset < s.shutdownIndex }
	return now.Sub(s.shutdownAt) >= handOverTimeout || !slices.ContainsFunc(d.im.Brokers(), lags)
}
