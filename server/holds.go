package server

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/security/login"
)

// Holds keep a node from acting on metadata that may have gone back in time, until a program beside
// it has corrected that metadata. Each hold lasts until its channel is closed. A nil channel holds
// nothing.
type Holds struct {
	// Clients closes each connection at its first request after the login, which clients take for a
	// broker that is starting. It spares the nodes and the administrator.
	Clients <-chan struct{}
	// Cleanup suspends retention and compaction, and the expiry of offsets, backups and deleted
	// topics.
	Cleanup <-chan struct{}
}

var errHeld = errors.New("the node serves only admin while its pod holds clients back")

func lasts(hold <-chan struct{}) bool {
	if hold == nil {
		return false
	}
	select {
	case <-hold:
		return false
	default:
		return true
	}
}

// A clientHold carries out Holds.Clients. It is safe for concurrent use.
type clientHold struct {
	// ended is nil while the hold lasts. An earlier connection may have proved a password that has
	// been replaced since, so it stays held.
	ended atomic.Pointer[time.Time]
}

func (h *clientHold) turnsAway(s *network.Session) bool {
	ended := h.ended.Load()
	if ended != nil && (s.Accepted.IsZero() || !s.Accepted.Before(*ended)) {
		return false
	}
	return !s.InProcess() && s.Principal != "User:"+cluster.AdminUser &&
		s.Principal != "User:"+cluster.NodeUser
}

// applyTo makes the HTTP port check only the administrator's password while the hold lasts.
func (h *clientHold) applyTo(checks *login.HTTP) {
	authenticate := checks.Authenticate
	if h.ended.Load() != nil || authenticate == nil {
		return
	}
	checks.Authenticate = func(ctx context.Context, user, password string) (bool, error) {
		if h.turnsAway(&network.Session{Principal: checks.Identify(user, nil)}) {
			return false, errHeld
		}
		return authenticate(ctx, user, password)
	}
}

// startHolds must precede Start.
func (e *env) startHolds() {
	h := e.opts.Holds
	e.node.HoldsCleanup.Store(lasts(h.Cleanup))
	if !lasts(h.Clients) {
		e.clientHold.ended.Store(new(time.Time))
	}
}

// clientsStep ends Holds.Clients.
func (e *env) clientsStep() step {
	return e.background("held clients", always(func() {}), func(ctx context.Context) {
		select {
		case <-e.opts.Holds.Clients:
			e.clientHold.ended.CompareAndSwap(nil, new(time.Now()))
		case <-ctx.Done():
		}
	})
}

func (h Holds) register(r prometheus.Registerer) {
	for what, hold := range map[string]<-chan struct{}{"clients": h.Clients, "cleanup": h.Cleanup} {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "oncelog_held", ConstLabels: prometheus.Labels{"what": what},
			Help: "1 while a pod of the chart waits for its declaration before it serves " +
				"clients, or before anything expires.",
		}, func() float64 {
			if lasts(hold) {
				return 1
			}
			return 0
		}))
	}
}

// cleanupStep ends Holds.Cleanup. The broker's defaults must be as new as the image by then.
func (s *Server) cleanupStep() step {
	return s.background("held cleanup", always(func() {}), func(ctx context.Context) {
		select {
		case <-s.opts.Holds.Cleanup:
		case <-ctx.Done():
		}
		if ctx.Err() == nil && s.reconciler.Await(ctx, s.node.Image().Index) == nil {
			s.node.HoldsCleanup.Store(false)
			s.reconciler.Reconfigure()
		}
	})
}

const offsetsRetention = "offsets.retention.minutes"

// postponesOffsetExpiry also covers a longer retention that the node takes only at its next start.
func (e *env) postponesOffsetExpiry() bool {
	n := e.node
	if n.HoldsCleanup.Load() {
		return true
	}
	next := n.Image().SharedSettings()[offsetsRetention]
	if e.opts.Process == nil || next == e.opts.Process.Shared[offsetsRetention] {
		return false
	}
	minutes, err := strconv.ParseInt(next, 10, 64) // Without a value, the node's own one returns.
	return err != nil || minutes > n.Config().Int(offsetsRetention)
}
