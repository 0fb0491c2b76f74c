package setup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"oncelog/internal/admin"
	"oncelog/internal/enroll"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const surveyTimeout = 15 * time.Second

// surveyClients returns the visits to all nodes of a cluster that was secured in place, the latest
// first, and the other nodes that are open. Otherwise it returns the node's own visits.
func (n *Node) surveyClients() (visits []visit, open []int32, err error) {
	if !n.Policy.InPlace || n.run() == nil {
		visits, err = n.visits()
		return visits, nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout)
	defer cancel()
	nodes, err := n.nodes(ctx)
	for _, m := range nodes {
		s, pushErr := n.sendSecure(ctx, m, secureRequest{})
		visits = append(visits, s.Clients...)
		err = cmp.Or(err, pushErr)
		if s.Open {
			open = append(open, m.ID)
		}
	}
	slices.SortStableFunc(visits, func(a, b visit) int { return b.Last.Compare(a.Last) })
	return visits, open, err
}

// surveyCredentials returns the reports of the nodes that answer, in the order of their ids.
func (n *Node) surveyCredentials() []report.Security {
	all := []report.Security{}
	if !n.Running() || n.Policy.Stage != "" {
		return all
	}
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout)
	defer cancel()
	if !n.clustered {
		return append(all, n.askOwnCredentials(ctx)...)
	}
	nodes, _ := n.nodes(ctx) // Without a controller, only this node is asked.
	nodes = slices.DeleteFunc(nodes,
		func(m report.ManagedNode) bool { return !m.Up || m.ID == n.Config.NodeID() })
	for _, m := range append(nodes, n.self()) {
		var r report.Security
		if n.call(ctx, m.Address, enroll.Request{Op: enroll.OpReport}, &r) == nil {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b report.Security) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// askOwnCredentials does not try a login that is known to fail, which the node would log.
func (n *Node) askOwnCredentials(ctx context.Context) []report.Security {
	if n.NeedsRestart() {
		return nil
	}
	store, err := n.Connect(ctx, nil)
	running, ok := store.(admin.Admin)
	if err != nil || !ok {
		return nil
	}
	defer running.Close()
	r, err := survey.Report[report.Security](ctx, running.Cluster(), survey.AnyNode,
		report.KindSecurity, "")
	if err != nil {
		return nil
	}
	return []report.Security{r}
}

// printCredentials prints a row for each node of a cluster, and the users of old passwords.
func printCredentials(w io.Writer, nodes []report.Security) {
	if len(nodes) == 0 {
		return
	}
	if p := nodes[0].Policy; p != nil && p.Clustered {
		fmt.Fprintln(w, "NODE\tLOGIN\tCERTIFICATE UNTIL\tFROM")
		for _, r := range nodes {
			c := append(r.Certificates, report.Certificate{})[0]
			fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", r.Node, loginOf(r.Policy),
				c.NotAfter.Format(time.DateOnly), prose.Visible(c.Issuer))
		}
		fmt.Fprintln(w)
	}
	old := survey.OldLogins(nodes)
	inUse := map[string]bool{}
	for _, l := range old {
		inUse[l.User] = true
	}
	for _, o := range nodes[0].Overlaps {
		verb := "is valid until"
		if !o.Until.After(nodes[0].Time) {
			verb = "has ended at"
			if !inUse[o.User] {
				continue
			}
		}
		fmt.Fprintf(w, "The previous password of %s %s %s.\n", prose.Visible(o.User), verb,
			o.Until.Local().Format(time.DateTime))
	}
	if len(old)+len(nodes[0].Overlaps) == 0 {
		return
	}
	fmt.Fprintf(w, "Clients of old passwords: %d\n", len(old))
	for _, l := range old {
		fmt.Fprintf(w, "  %s\t%s\t%s\tlast login %v ago\n", prose.Visible(l.User), l.Address,
			prose.Count(l.Connections, "connection"), time.Since(l.Last).Round(time.Second))
	}
	fmt.Fprintln(w)
}

func loginOf(p *report.SecurityPolicy) string {
	switch {
	case p == nil, p.Version == 0:
		return "shared password"
	case p.Shared:
		return "own key or shared password"
	case !p.KeyIsCurrent:
		return "own key, being replaced"
	}
	return "own key"
}
