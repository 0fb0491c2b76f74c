package cluster

import (
	"log/slog"
	"math"
	"time"
)

const (
	// If a broker still sends heartbeats staleHeartbeatPeriod after its address began to refuse
	// connections, it is behind a firewall. For trustPeriod, only missing heartbeats then fence it.
	staleHeartbeatPeriod = time.Second
	trustPeriod          = 10 * time.Minute
)

// sessions tracks the brokers' heartbeats during one term of the active controller. It is not
// replicated: each broker starts with a whole session when the term begins.
type sessions struct {
	term     uint64
	began    time.Time
	byBroker map[int32]*session
}

// A session belongs to one registration of a broker.
type session struct {
	epoch         int64
	lastHeartbeat time.Time
	offset        int64            // index of the image that the broker has applied
	declaration   map[string]int16 // highest supported levels; nil before the first heartbeat
	logs          logReports
	holding       bool // see holding.go

	goneSince    time.Time // first heartbeat since the broker seems gone, or zero
	trustedUntil time.Time

	// The entry that began its controlled shutdown, and when.
	shutdownIndex int64
	shutdownAt    time.Time
}

func (ss *sessions) of(b *Broker) *session {
	s := ss.byBroker[b.ID]
	if s == nil || s.epoch != b.Epoch {
		s = &session{epoch: b.Epoch, lastHeartbeat: ss.began}
		ss.byBroker[b.ID] = s
	}
	return s
}

// find is like of, but starts no session. ss may be nil.
func (ss *sessions) find(b *Broker) session {
	if ss != nil {
		if s := ss.byBroker[b.ID]; s != nil && s.epoch == b.Epoch {
			return *s
		}
	}
	return session{}
}

// seemsGone reports whether the process of b has ended, to judge by its controller listener: that
// refuses connections, or another process answers.
func (c *Controller) seemsGone(b *Broker, now time.Time) bool {
	p := c.member.Peer(b.ID)
	return (p.Gone || !p.Incarnation.IsZero() && p.Incarnation != b.Incarnation) &&
		!now.Before(c.sessions.of(b).trustedUntil)
}

// duties are the background tasks of a cluster's active controller: fencing and elections. The
// controller's goroutine owns them.
// The zero value has none, because its channels are nil.
type duties struct {
	c       *Controller
	changed <-chan struct{} // the quorum's
	timer   *time.Timer
	due     <-chan time.Time // the timer's

	nextBalance, nextUnclean time.Time

	suspects     []int32         // the active brokers that were suspect at the last decision
	imageChanged <-chan struct{} // nil unless there are any
}

func (c *Controller) newDuties() *duties {
	du := &duties{c: c, timer: time.NewTimer(0)}
	du.due = du.timer.C
	du.changed = c.member.Changed()
	du.nextBalance = time.Now().Add(c.balanceInterval())
	du.nextUnclean = time.Now().Add(c.interval("unclean.leader.election.interval.ms", 1))
	return du
}

// interval returns a setting as a duration. Its unit is unitMillis milliseconds.
func (c *Controller) interval(key string, unitMillis int64) time.Duration {
	n := min(c.options.Config.Int(key), math.MaxInt32)
	return time.Duration(max(n, 1)*unitMillis) * time.Millisecond
}

func (c *Controller) balanceInterval() time.Duration {
	return c.interval("leader.imbalance.check.interval.seconds", 1000)
}

// decide does the most urgent duty, and sets the timer for the next.
func (du *duties) decide(d *decider) []record {
	c := du.c
	now := time.Now()
	timeout := c.interval("broker.session.timeout.ms", 1)
	next := min(timeout, du.nextBalance.Sub(now), du.nextUnclean.Sub(now))
	if wait := c.fullAt.Add(checkInterval).Sub(now); wait > 0 {
		du.timer.Reset(wait) // the only voter leads on while its disk is full
		return nil
	}
	du.timer.Reset(0) // another duty may be due
	var expired []int32
	for _, b := range d.im.Brokers() {
		if b.Fenced {
			continue
		}
		left := c.sessions.of(b).lastHeartbeat.Add(timeout).Sub(now)
		reason := "no heartbeat"
		if c.seemsGone(b, now) {
			left = 0
			reason = "its process has ended"
		}
		if left <= 0 {
			c.options.Logger.Warn("fencing a broker",
				slog.Int("broker", int(b.ID)), slog.String("reason", reason))
			expired = append(expired, b.ID)
		}
		next = min(next, left)
	}
	if expired != nil {
		return d.fence(expired...)
	}
	if records := du.avoidSuspects(d); len(records) > 0 {
		return records
	}
	switch {
	case !now.Before(du.nextUnclean):
		du.nextUnclean = now.Add(c.interval("unclean.leader.election.interval.ms", 1))
		return d.electUnclean()
	case !now.Before(du.nextBalance):
		du.nextBalance = now.Add(c.balanceInterval())
		if d.static.Bool("auto.leader.rebalance.enable") {
			return d.balanceLeaders()
		}
	default:
		du.timer.Reset(next)
	}
	return nil
}
