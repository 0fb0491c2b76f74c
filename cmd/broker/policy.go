package main

import (
	"context"
	"errors"
	"log/slog"

	"oncelog/security/login"
	"oncelog/security/setup"
	"oncelog/server"
)

// preparePolicy runs before the server is created, which reads the certificate.
func (n *node) preparePolicy(o *server.Options) error {
	if n.secured.Policy == nil {
		return nil
	}
	if n.secured.Policy.KeepOpen {
		n.log.Warn("the plaintext listeners are open to everyone until you run " +
			`"oncelog secure close"`)
		n.census = n.secured.Census(n.log)
		o.Observe = n.census.Observe
	}
	o.KeepOpen, o.DialOpen = n.secured.Transition()
	err := n.secured.Prepare(context.Background(), stoppedStore(n.secured), n.log)
	o.SharedSecrets = n.secured.SharedSecrets()
	if err == nil {
		o.Provision, err = n.secured.Provision(n.log)
	}
	return err
}

// enrollment returns how the node answers machines that join, and "secure" on another node.
func (n *node) enrollment() *server.Enrollment {
	restart := func() error {
		result := make(chan error, 1)
		select {
		case n.reload <- result:
			return <-result
		default:
			return nil // it is starting or stopping, and the caller asks again
		}
	}
	return &server.Enrollment{
		Secrets: n.secured.Secrets, OpenSecret: n.secured.OpenSecret,
		Layout: n.secured.Layout, Grant: n.secured.Grant,
		Secure: func(payload []byte, ready bool) ([]byte, error) {
			n.securing.Lock()
			defer n.securing.Unlock()
			return n.secured.Secure(payload, ready && n.started.Load(), restart)
		},
	}
}

func (n *node) startServer(ctx context.Context) error {
	if err := n.server.Start(ctx); err != nil {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		return errors.Join(err, n.stopConsole(ctx))
	}
	defer n.started.Store(true)
	if n.secured.Policy == nil {
		return nil
	}
	if err := n.secured.Started(n.server.Addrs()); err != nil {
		n.log.Warn("cannot record the addresses for local commands", "error", err)
	}
	return nil
}

func (n *node) stopServer(ctx context.Context) error {
	if n.census != nil {
		defer n.census.Flush()
	}
	return errors.Join(n.stopConsole(ctx), n.server.Stop(ctx))
}

// successor returns the settings and sockets for a restart in place. It checks what it can while
// this node still runs.
func (n *node) successor(s source) (*setup.Node, *setup.Sockets, error) {
	if !s.repeatable() {
		return nil, nil, errUnrepeatable
	}
	next, err := s.load(nil)
	if err == nil {
		next, err = next.InForce()
	}
	if err != nil {
		return nil, nil, err
	}
	invited := next.Member != nil && n.secured.Member == nil
	if next.Policy == nil && (!invited || n.secured.Policy != nil) || !next.Is(n.secured) {
		return nil, nil, n.secured.NotLocked()
	}
	if err := next.Config.Supported(); err != nil {
		return nil, nil, err
	}
	if next.Policy != nil {
		if err := next.EnsureCertificate(); err != nil {
			return nil, nil, err
		}
	}
	if err := login.Check(next.Config, slog.New(slog.DiscardHandler)); err != nil {
		return nil, nil, err
	}
	sockets, err := n.sockets.HandOver(n.server.Addrs(), next.Config)
	return next, sockets, err
}
