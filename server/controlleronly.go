package server

import (
	"context"
	"maps"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/server/internal/adminapi"
)

// controllerSteps returns the steps of a member without a broker. It has no replicas, coordinators
// or client listeners.
func (s *Server) controllerSteps(m *member) []step {
	var following sync.WaitGroup
	ctx, cancel := context.WithCancel(s.ctx)
	return []step{
		{"listeners", s.openListeners, s.closeListeners},
		{"metadata", s.openMetadata, s.closeMetadata},
		{"security", s.secureListeners, always(s.closeLogins)},
		s.custodian.followStep(),
		{"controller listeners", always(s.serveControllers), s.awaitResponses},
		m.recallStep(),
		{"joining the cluster", m.join, nil},
		{"catching up", m.link.Barrier, nil},
		// A broker learns this when it registers.
		{"membership", func(context.Context) error {
			if s.controller.Image().RemovedBeforeStart(s.node.NodeID) {
				return ErrRemoved
			}
			return s.controller.CheckRemoved()
		}, nil},
		s.settingsStep(),
		s.custodian.keepStep(),
		{"users", s.provision, nil},
		{"dynamic settings", always(func() { following.Go(func() { s.followConfig(ctx) }) }),
			always(func() {
				cancel()
				following.Wait()
			})},
		{"connections", always(func() {
			s.handlers.discovery = adminapi.Discovery{Node: s.node}
			m.refusal.Store(nil)
			s.serveAll()
		}), nil},
		{"controlled shutdown", nil, m.handOver},
	}
}

// followConfig applies this node's dynamic configs until ctx is done, like a broker's reconciler.
func (s *Server) followConfig(ctx context.Context) {
	var clusterDefault, own map[string]string
	for {
		changed := s.controller.Changed()
		im := s.node.Image()
		a := im.Config(kmsg.ConfigResourceTypeBroker, "")
		b := im.Config(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(s.node.NodeID)))
		if !maps.Equal(a, clusterDefault) || !maps.Equal(b, own) {
			clusterDefault = a
			own = b
			s.setConfig(a, b)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
