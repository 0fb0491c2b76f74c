package main

import (
	"context"
	"errors"

	"oncelog/server"
)

// preparePolicy runs before the server is created, which reads the certificate.
func (n *node) preparePolicy(o *server.Options) error {
	if n.secured.Policy == nil {
		return n.secured.CheckUnsecured()
	}
	if n.secured.Policy.KeepOpen {
		n.log.Warn("the plaintext listeners are open to everyone until you run " +
			`"oncelog secure close"`)
		n.openClients = n.secured.Census(n.log)
		o.Observe = n.openClients.Observe
	}
	o.KeepOpen, o.DialOpen = n.secured.Transition()
	err := n.secured.Prepare(context.Background(), stoppedStore(n.secured), n.log)
	o.SharedSecrets = n.secured.SharedSecrets()
	o.LaterSecrets = n.secured.SharedSecrets
	o.Credentials.Settled = n.secured.Settled
	if err == nil {
		o.Credentials.Store, err = n.secured.Credentials()
	}
	if err == nil {
		o.Credentials.Seed, err = n.secured.Seed()
	}
	if err == nil {
		o.Provision, err = n.secured.Provision(n.log)
	}
	return err
}

// enrollment returns how the node answers nodes that join, and "secure" on another node.
func (n *node) enrollment() *server.Enrollment {
	return &server.Enrollment{
		Secrets: n.secured.Secrets, JoinSecrets: n.secured.JoinSecrets,
		OpenSecret: n.secured.OpenSecret, Layout: n.secured.Layout, Grant: n.secured.Grant,
		Secure: func(payload []byte, ready bool) ([]byte, error) {
			n.securing.Lock()
			defer n.securing.Unlock()
			return n.secured.Secure(payload, ready && n.started.Load(), n.restartForPolicy)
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
	if n.secured.HasMissedClosing() { // Only its HTTP port is still open.
		n.requestRestart(restartRequest{reason: toApplyPolicy, reply: func(error) {}})
	}
	return nil
}

func (n *node) stopServer(ctx context.Context) error {
	if n.openClients != nil {
		defer n.openClients.Flush()
	}
	return errors.Join(n.stopConsole(ctx), n.server.Stop(ctx))
}
