package survey

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"oncelog/protocol/report"
)

// A Client is the merged report of all nodes about one client.
type Client struct {
	report.Client
	Nodes []int32 `json:"nodes"` // the nodes that the client has connected to
}

// Clients are those that are connected to any node, or were in the last hour.
type Clients struct {
	Clients []Client  `json:"clients"`           // sorted by client id, host and principal
	Omitted int       `json:"omitted,omitempty"` // the most that a node has left out
	Silent  []Silence `json:"silent,omitempty"`
}

// ListClients returns the clients that match a filter of [report.KindClients].
func ListClients(ctx context.Context, c Cluster, filter string) (Clients, error) {
	reports, silent, err := Reports[report.Clients](ctx, c, report.KindClients, filter)
	list := Clients{Clients: []Client{}, Silent: silent}
	parts := map[string][]report.Client{}
	nodes := map[string][]int32{}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		list.Omitted = max(list.Omitted, reports[node].Omitted)
		for _, part := range reports[node].Clients {
			parts[part.Key] = append(parts[part.Key], part)
			nodes[part.Key] = append(nodes[part.Key], node)
		}
	}
	for key, p := range parts {
		list.Clients = append(list.Clients, Client{report.Merge(p...), nodes[key]})
	}
	slices.SortFunc(list.Clients, func(a, b Client) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host),
			cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Key, b.Key))
	})
	return list, err
}
