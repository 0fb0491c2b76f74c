package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/network"
)

func (s *Server) openListeners(ctx context.Context) error {
	controllers := s.opts.Config.List("controller.listener.names")
	for _, c := range slices.Concat(s.opts.Config.Listeners(),
		s.opts.Config.ControllerListeners()) {
		l, err := s.openListener(ctx, c, controllers)
		if err != nil {
			return errors.Join(err, s.closeListeners(ctx))
		}
		s.node.Listeners = append(s.node.Listeners, l)
	}
	return nil
}

func (s *Server) openListener(
	ctx context.Context, c config.Listener, controllers []string,
) (*network.Listener, error) {
	socket, err := s.opts.Listen(ctx, "tcp", c.Address())
	l := &network.Listener{Name: c.Name, Protocol: c.Protocol}
	if alternate, ok := s.opts.Config.AlternateListener(); ok {
		second, secondErr := s.opts.Listen(ctx, "tcp", alternate.Address())
		if secondErr == nil && err == nil {
			l.Sockets = append(l.Sockets, second)
		} else if secondErr == nil {
			s.node.Log.Warn(
				"the advertised port is not available, the default one is used: set listeners",
				"error", err)
			socket, err = second, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c, err)
	}
	l.Sockets = slices.Insert(l.Sockets, 0, socket)
	for _, name := range controllers {
		l.Controller = l.Controller || strings.EqualFold(name, c.Name)
	}
	l.Uncounted = l.Controller && s.member != nil // clients must not crowd out the quorum
	s.node.Log.Debug("listening", slog.String("listener", c.Name),
		slog.String("address", socket.Addr().String()))
	return l, nil
}

func (s *Server) closeListeners(context.Context) error {
	for _, l := range s.node.Listeners {
		l.Close()
	}
	return nil
}

// endpoints returns the advertised broker listeners. The host is empty for a listener that is not
// in advertised.listeners.
func (s *Server) endpoints() []cluster.Endpoint {
	var endpoints []cluster.Endpoint
	for _, l := range s.node.Listeners {
		if l.Controller {
			continue
		}
		e := cluster.Endpoint{Name: l.Name, Protocol: l.Protocol}
		if s.opts.Config.IsSet("advertised.listeners") {
			for _, a := range s.opts.Config.AdvertisedListeners() {
				if a.Name == l.Name {
					e.Host, e.Port = a.Host, a.Port
				}
			}
			if e.Port == 0 && e.Host != "" {
				_, e.Port = network.SplitAddr(l.Addr())
			}
		}
		if e.Host == "" && s.opts.Config.Clustered() {
			e.Host, e.Port = defaultEndpoint(s.opts.Config, l, e.Port)
		}
		endpoints = append(endpoints, e)
	}
	return endpoints
}

// defaultEndpoint returns what a clustered node advertises for a listener if no host is set: the
// host that it listens on, or else the one under which the other voters reach it.
func defaultEndpoint(cfg *config.Broker, l *network.Listener, port int32) (string, int32) {
	_, bound := network.SplitAddr(l.Addr())
	host := ""
	for _, c := range cfg.Listeners() {
		if c.Name == l.Name && !net.ParseIP(c.Host).IsUnspecified() {
			host = c.Host
		}
	}
	for _, v := range cfg.Voters() {
		if v.ID == cfg.NodeID() {
			host = cmp.Or(host, v.Listener.Host)
		}
	}
	return host, cmp.Or(port, bound)
}

// Addrs returns the address of each listener by name. It must be called after Start.
func (s *Server) Addrs() map[string]net.Addr {
	addrs := make(map[string]net.Addr, len(s.node.Listeners))
	for _, l := range s.node.Listeners {
		addrs[l.Name] = l.Addr()
	}
	return addrs
}

// AlternateAddr returns the second address of the only client listener, or nil. It must be called
// after Start.
func (s *Server) AlternateAddr() net.Addr {
	if sockets := s.node.Listeners[0].Sockets; len(sockets) > 1 {
		return sockets[1].Addr()
	}
	return nil
}
