package network

import (
	"net/netip"
	"time"
)

// maxHeld bounds the sockets that are held because their address exceeds its rate. Further ones
// are closed at once.
const maxHeld = 256

// A ConnectionRate limits how fast connections are created (KIP-612). Each method counts the
// connection that it is called for.
type ConnectionRate interface {
	// Admit returns 0, or how long to hold a connection from ip before closing it unread.
	Admit(ip netip.Addr, now time.Time) (hold time.Duration)

	// AcceptDelay returns how long a listener pauses for an admitted connection.
	AcceptDelay(listener string, now time.Time) time.Duration
}

// admit applies the connection rates. If it returns false, it closes c.
func (s *Service) admit(c *conn) bool {
	if s.rate == nil {
		return true
	}
	hold := s.rate.Admit(c.session.IP, time.Now())
	if hold <= 0 {
		if delay := s.rate.AcceptDelay(c.session.Listener.Name, time.Now()); delay > 0 {
			s.pause(s.ctx, delay)
		}
		return true
	}
	const reason = "the address exceeds its connection_creation_rate"
	s.logger.Log(s.ctx, s.logLimiter.Level(c.ip+reason), "connection refused",
		"listener", c.session.Listener.Name, "client", c.remote, "error", reason)
	select {
	case s.held <- struct{}{}:
		s.acceptors.Go(func() {
			s.pause(s.ctx, hold)
			c.close()
			<-s.held
		})
	default:
		c.close()
	}
	return false
}
