package setup

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/admin"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// maxBootstrap bounds the brokers in a client's settings. A client needs only one that is up.
const maxBootstrap = 3

// WithBrokers returns l with up to three brokers of the node's cluster, so that a client can start
// while this node is down or after it has left. With an error, it returns l as it is.
func (n *Node) WithBrokers(ctx context.Context, l Login) (Login, error) {
	if !n.clustered {
		return l, nil
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	store, err := n.Connect(ctx, nil)
	running, ok := store.(admin.Admin)
	if err != nil || !ok {
		return l, err
	}
	defer running.Close()
	// The addresses are those of the listener that is asked, which is also the listener of l.
	brokers, err := survey.Nodes(ctx, running.Cluster())
	if err != nil {
		return l, err
	}
	// Without a controller there is no report, and no node counts as leaving.
	m, _ := survey.Report[report.Management](ctx, running.Cluster(), survey.AnyNode,
		report.KindManagement, "")
	l.address = cmp.Or(chooseBrokers(brokers, m.Nodes, n.Config.NodeID()), l.address)
	return l, nil
}

// chooseBrokers returns a list of bootstrap servers. It prefers brokers that stay in the cluster,
// then those that are up, and then the node self.
func chooseBrokers(brokers []survey.Node, states []report.ManagedNode, self int32) string {
	leaving := map[int32]bool{}
	for _, s := range states {
		leaving[s.ID] = s.State == report.NodeDraining || s.State == report.NodeRemoving
	}
	rank := func(b survey.Node) int {
		switch {
		case leaving[b.ID]:
			return 3
		case b.Fenced:
			return 2
		case b.ID != self:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(brokers, func(a, b survey.Node) int { return rank(a) - rank(b) })
	var addresses []string
	for _, b := range brokers[:min(len(brokers), maxBootstrap)] {
		addresses = append(addresses, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}
	return strings.Join(addresses, ",")
}
