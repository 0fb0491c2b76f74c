package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/network"
)

func (f *frontend) openListeners(ctx context.Context) error {
	for _, c := range slices.Concat(f.opts.Config.Listeners(),
		f.opts.Config.ControllerListeners()) {
		l, err := f.openListener(ctx, c)
		if err != nil {
			return errors.Join(err, f.closeListeners(ctx))
		}
		f.node.Listeners = append(f.node.Listeners, l)
	}
	f.idle = slices.Clone(f.node.Listeners)
	return nil
}

func (f *frontend) openListener(ctx context.Context, c config.Listener) (*network.Listener, error) {
	socket, err := f.opts.Listen(ctx, "tcp", c.Address())
	l := &network.Listener{Name: c.Name, Protocol: c.Protocol}
	if alternate, ok := f.opts.Config.AlternateListener(); ok {
		second, secondErr := f.opts.Listen(ctx, "tcp", alternate.Address())
		if secondErr == nil && err == nil {
			l.Sockets = append(l.Sockets, second)
		} else if secondErr == nil {
			f.node.Log.Warn(
				"the advertised port is not available, the default one is used: set listeners",
				"error", err)
			socket = second
			err = nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c, err)
	}
	l.Sockets = slices.Insert(l.Sockets, 0, socket)
	for _, name := range f.opts.Config.List("controller.listener.names") {
		l.Controller = l.Controller || strings.EqualFold(name, c.Name)
	}
	_, hasController := f.opts.Config.AdvertisedController()
	l.KeepOpen = f.opts.KeepOpen
	l.Enrolls = f.enrolls && (l.Controller || !hasController)
	f.node.Log.Debug("listening", slog.String("listener", c.Name),
		slog.String("address", socket.Addr().String()))
	return l, nil
}

func (f *frontend) closeListeners(context.Context) error {
	f.monitor.Close()
	for _, l := range f.node.Listeners {
		l.Close()
	}
	return nil
}

// endpoints returns the advertised broker listeners. The host is empty for a listener that is not
// in advertised.listeners.
func (f *frontend) endpoints() []cluster.Endpoint {
	var endpoints []cluster.Endpoint
	for _, l := range f.node.Listeners {
		if l.Controller {
			continue
		}
		e := cluster.Endpoint{Name: l.Name, Protocol: l.Protocol}
		if f.opts.DialOpen {
			e.Protocol = "PLAINTEXT"
		}
		if f.opts.Config.IsSet("advertised.listeners") {
			for _, a := range f.opts.Config.AdvertisedListeners() {
				if a.Name == l.Name {
					e.Host = a.Host
					e.Port = a.Port
				}
			}
			if e.Port == 0 && e.Host != "" {
				_, e.Port = network.SplitAddr(l.Addr())
			}
		}
		endpoints = append(endpoints, e)
	}
	return endpoints
}
