package server

import (
	"context"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/activity"
	"oncelog/network"
	"oncelog/security"
	"oncelog/security/access"
	"oncelog/server/internal/handler"
)

// nodeClientPrefix begins the client id with which a node connects to the others.
const nodeClientPrefix = "broker-"

// A clientsHandler reports who is connected.
type clientsHandler struct {
	*handler.Node
	tracker *activity.Tracker
}

func newClientsHandler(n *handler.Node) clientsHandler {
	return clientsHandler{n, activity.New(func(name string, id [16]byte) string {
		im := n.Image()
		t := im.Topic(name)
		if name == "" {
			t = im.TopicByID(id)
		}
		if t == nil {
			return ""
		}
		return t.Name
	})}
}

func (h *clientsHandler) report(_ context.Context, r *network.Request, filter string) (any, error) {
	list, err := h.tracker.Report(filter, func(of kmsg.ACLResourceType, name string) bool {
		return h.Guard.Allows(r, kmsg.ACLOperationDescribe, security.Resource{Type: of, Name: name})
	})
	for i := range list.Clients {
		c := &list.Clients[i]
		if h.Config().Clustered() && strings.HasPrefix(c.ID, nodeClientPrefix) {
			ip, _ := netip.ParseAddr(c.Host)
			as := &network.Request{Session: &network.Session{Principal: c.Principal, IP: ip}}
			c.IsNode = h.Guard.Allows(as, kmsg.ACLOperationClusterAction, access.Cluster)
		}
	}
	return list, err
}
