package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/faults"
	"oncelog/network"
	"oncelog/security/access"
)

// attachFaults gives in the parts that its events act on. The handlers must be wired.
func (h *handlers) attachFaults(in *faults.Injector, peers *peers) {
	n, ctrl, coordinators := h.admin.Node, h.admin.ctrl, h.metadata.coordinators
	n.Log.Warn("test.faults.enable is set: whoever can use /faults on the HTTP port can fail " +
		"requests and expire data; use this broker only for tests")
	in.Attach(faults.Node{
		ID:              n.NodeID,
		Controller:      ctrl.Controller,
		Replicas:        h.replicas.replicas,
		Groups:          coordinators.groups,
		Transactions:    coordinators.txns,
		ShareState:      coordinators.shares,
		SharePartitions: h.delivery.Host,
		Request:         peers.request,
		PeerListener:    n.Config().InterBrokerListener(),
		Settle: func(ctx context.Context) error {
			if n.Barrier != nil {
				if err := n.Barrier(ctx); err != nil {
					return err
				}
			}
			return ctrl.reconciler.Await(ctx, n.Image().Index)
		},
		MayCommand: func(r *network.Request) bool {
			return n.Authorized(r, kmsg.ACLOperationClusterAction, access.Cluster)
		},
	})
}
