package main

import (
	"errors"
	"log/slog"

	"oncelog/config"
	"oncelog/security/login"
	"oncelog/security/setup"
)

// A restartRequest asks the service to replace its node in the same process, with the sockets kept
// open.
type restartRequest struct {
	reason restartReason
	member *config.Broker // the next settings, for toAdmitNode
	// reply receives nil if the node will restart, or else why it continues. It must not block.
	reply func(error)
}

type restartReason int

const (
	toApplyPolicy restartReason = iota // read the settings and the security policy again
	toAdmitNode                        // another node wants to join this single node
	toRunProgram                       // the process ends, and the installed program starts
)

// requestRestart reports whether the request was queued. Its sender must ask again otherwise.
func (n *node) requestRestart(r restartRequest) bool {
	select {
	case n.restarts <- r:
		return true
	default:
		return false
	}
}

// restartAsMember implements server.Options.Restart.
func (n *node) restartAsMember(next *config.Broker) error {
	if n.secured.Policy != nil {
		return errors.New(`it has a policy of "secure": add nodes with "oncelog invite"`)
	}
	n.requestRestart(restartRequest{toAdmitNode, next, func(error) {}})
	return nil
}

// restartForPolicy returns why the node cannot restart. It returns nil if the node restarts or
// stops, and the caller then checks the result.
func (n *node) restartForPolicy() error {
	result := make(chan error, 1)
	reply := func(err error) { result <- err }
	if !n.requestRestart(restartRequest{reason: toApplyPolicy, reply: reply}) {
		return nil
	}
	select {
	case err := <-result:
		return err
	case <-n.stopping:
		return nil
	}
}

// prepareRestart sets the successor of n, or returns why there is none.
func (s *service) prepareRestart(n *node, r restartRequest) (err error) {
	if r.reason == toRunProgram {
		s.log.Info("stopping for a restart, as a command has asked")
		s.handsOver = true
		return nil
	}
	var next *setup.Node
	var sockets *setup.Sockets
	if r.reason == toAdmitNode {
		next, sockets, err = n.successorAsMember(r.member)
	} else {
		next, sockets, err = n.successor(s.source)
	}
	switch {
	case err != nil && r.reason == toAdmitNode:
		s.log.Warn("cannot restart as a cluster; continuing alone", slog.Any("error", err))
		return err
	case err != nil:
		s.log.Warn("cannot apply the security policy; continuing unchanged", slog.Any("error", err))
		return err
	case r.reason == toAdmitNode:
		s.log.Info("restarting as the first node of a cluster, because another node joins")
	case next.Member != nil && n.secured.Member == nil:
		s.log.Info("restarting as the first node of a cluster, to accept others")
	default:
		s.log.Info("restarting to apply the security policy")
	}
	s.next = next
	s.sockets = sockets
	return nil
}

// successorAsMember returns the node and the sockets for a restart with the settings of a member.
func (n *node) successorAsMember(cfg *config.Broker) (*setup.Node, *setup.Sockets, error) {
	next := *n.secured
	next.Config = cfg
	next.Report = config.Report{}
	sockets, err := n.sockets.HandOver(n.server.Addrs(), cfg)
	return &next, sockets, err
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
