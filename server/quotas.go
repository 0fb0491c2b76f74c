package server

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/quota"
	"oncelog/security/access"
	"oncelog/server/internal/handler"
)

func newQuotas(n *handler.Node, reg prometheus.Registerer) *quota.Manager {
	return quota.New(quota.Options{
		Image: n.Image, Config: n.Config, Registerer: reg,
		IsBroker: func(r *network.Request) bool {
			return n.Guard.Allows(r, kmsg.ACLOperationClusterAction, access.Cluster)
		},
	})
}
