package server

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/loglevel"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/security/access"
	"oncelog/security/login"
	"oncelog/server/internal/handler"
)

func loginOptions(n *handler.Node) network.LoginOptions {
	files := vfs.OpenFilesMax() / 4 // the rest is for the logs and for clients that have logged in
	return network.LoginOptions{
		Timeout:       n.Duration("connections.max.login.ms"),
		FailureDelay:  n.Duration("connection.failed.authentication.delay.ms"),
		MaxPending:    min(int(n.Config().Int("max.unauthenticated.connections")), files),
		ErrorResponse: handler.ErrorResponse,
	}
}

// secureListeners needs the metadata, which holds the users and may name other TLS stores.
func (s *Server) secureListeners(context.Context) (err error) {
	var seed []byte
	if member := s.ctrl.Member(); member != nil {
		seed = fmt.Append(nil, member.Directory()) // the log directories are not open yet
	} else {
		seed = fmt.Append(nil, s.replicas.ClusterID(), s.replicas.IDs())
	}
	s.logins, err = login.Secure(s.node.Listeners, login.Options{
		Config:     s.node.Image().BrokerConfig(s.opts.Config, s.node.NodeID),
		Image:      s.node.Image,
		Clock:      s.node.Clock,
		Seed:       seed,
		Logger:     s.loggers.Logger(loglevel.Network),
		Registerer: s.opts.Registry,
	})
	return err
}

func (s *Server) closeLogins(context.Context) error {
	s.logins.Close()
	return nil
}

// HTTPSecurity returns the checks of the HTTP port, which admit those who may describe the cluster.
// It must be called after Start, or from Options.Joining.
func (s *Server) HTTPSecurity() login.HTTP {
	requiring := func(op kmsg.ACLOperation) login.HTTP {
		return s.logins.HTTP(func(client *network.Session) bool {
			return s.node.Guard.Allows(&network.Request{Session: client}, op, access.Cluster)
		})
	}
	h := requiring(kmsg.ACLOperationDescribe)
	h.AuthorizeAlter = requiring(kmsg.ACLOperationAlter).Authorize
	h.Audit = s.node.Guard.AuditConsole
	return h
}
