package server

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/quota"
	"oncelog/security/access"
)

func newQuotas(n *node, reg prometheus.Registerer) *quota.Manager {
	return quota.New(quota.Options{
		Image: n.image, Config: n.cfg, Registerer: reg,
		IsBroker: func(r *network.Request) bool {
			return n.guard.Allows(r, kmsg.ACLOperationClusterAction, access.Cluster)
		},
	})
}
