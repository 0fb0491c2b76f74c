package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"oncelog/config"
	"oncelog/internal/enroll"
	"oncelog/internal/member"
	"oncelog/internal/shared"
)

// A layout is what a member tells a new node before the new node joins. It holds no secret.
type layout struct {
	Member                // without what belongs to one node
	OwnCertificate bool   `json:"ownCertificate,omitempty"`
	Trust          []byte `json:"trust,omitempty"` // its authority, unless that is public

	// From the response that has brought the layout.
	bucket *enroll.Bucket
	shared map[string]string
}

// A grant is a policy with the files that another node needs for it.
type grant struct {
	Policy Policy            `json:"policy"`
	Files  map[string][]byte `json:"files"`
}

// Layout returns the node's answer to enroll.OpLayout.
func (n *Node) Layout() ([]byte, error) {
	if err := n.CheckInvite(); err != nil {
		return nil, err
	}
	cfg := n.Config
	controller, _ := cfg.AdvertisedController()
	l := layout{Member: Member{
		Controller: Port{
			Name: cfg.ControllerEndpoint().Name,
			Port: cmp.Or(controller.Port, member.ControllerPort),
		},
		InterBroker: cfg.InterBrokerListener(), Settings: map[string]string{},
	}, OwnCertificate: n.Policy != nil && n.Policy.Cert != ""}
	if l.OwnCertificate {
		l.Trust, _ = n.trust() // without it, the new node refuses its own certificate
	}
	for _, c := range cfg.Listeners() {
		l.Listeners = append(l.Listeners, Port{Name: c.Name, Port: c.Port})
	}
	if l.Listeners == nil {
		return nil, errors.New("this node has no broker, and knows no listener of one")
	}
	for _, d := range slices.Concat(config.BrokerDefs(), config.OwnDefs()) {
		_, isShared := n.Shared[d.Name] // The new node follows later changes of those.
		if n.open.IsSet(d.Name) && !d.Sensitive && !shared.IsOfOneNode(d.Name) && !isShared {
			l.Settings[d.Name], _ = n.open.Value(d.Name)
		}
	}
	return json.Marshal(l)
}

// Grant returns the policy for a node that joins, or nil if the cluster is open. It has secrets
// only if the nodes have no keys of their own yet.
func (n *Node) Grant() ([]byte, error) {
	if err := n.CheckInvite(); err != nil || n.Policy == nil {
		return nil, err
	}
	files := sharedFiles
	if n.record() != nil {
		files = []string{caFile, trustFile}
	}
	g, err := n.grant(files...)
	if err != nil {
		return nil, err
	}
	return json.Marshal(g)
}

var sharedFiles = []string{caFile, caKeyFile, trustFile, nodeFile, passwordFile, recallFile}

func (n *Node) grant(files ...string) (g grant, err error) {
	g = grant{*n.Policy, map[string][]byte{}}
	for _, name := range files {
		if n.exists(name) && err == nil {
			g.Files[name], err = n.read(name)
		}
	}
	return g, err
}

// grantTo returns the grant for a member of an open cluster, with a certificate for its names.
func (n *Node) grantTo(ctx context.Context, hosts []string) (grant, error) {
	g, err := n.grant(caFile, trustFile, nodeFile)
	if err != nil || n.Policy.Cert != "" {
		return g, err
	}
	store, err := n.Credentials()
	if err != nil {
		return g, err
	}
	policy, err := store.Policy()
	if err == nil {
		g.Files[keyFile], err = store.Issue(ctx, policy,
			sortedSet(slices.Concat(hosts, n.Policy.Hosts)), nil)
	}
	return g, err
}

// adopt makes g the policy of n, which has none. An error leaves n without one.
func (n *Node) adopt(g *grant) error {
	p := g.Policy
	p.Listen = nil
	p.Advertise = nil
	p.InPlace = true
	n.granted = g.Files
	n.adopted = &p
	adopted, err := n.reload()
	n.granted = nil
	n.adopted = nil
	if err != nil {
		return err
	}
	return adopted.Save()
}
