package setup

import (
	"path/filepath"
	"slices"

	"oncelog/internal/member"
)

// FollowOptions gives a stopped, secured member the listeners of its own settings, and the names
// and the certificate of o. A pod's description may change between its starts.
func (n *Node) FollowOptions(o JoinOptions) error {
	if n.Member == nil || n.Policy == nil {
		return nil
	}
	m := *n.Member
	m.Listeners = nil
	if err := n.writeJSON(filepath.Join(n.home, member.File), m); err != nil {
		return err
	}
	p := *n.Policy
	switch {
	case o.Cert != "":
		if err := p.useCertificate(o.Cert, o.Key, o.CA); err != nil {
			return err
		}
	case p.Cert != "" && n.exists(p.Cert): // An operator has chosen it with "secure --cert".
		return nil
	case p.Cert != "":
		p = Policy{InPlace: p.InPlace, Hosts: o.Names}
	default:
		p.Hosts = slices.Clone(p.Hosts)
		for _, name := range o.Names {
			if !slices.Contains(p.Hosts, name) {
				p.Hosts = append(p.Hosts, name)
			}
		}
	}
	return n.writeJSON(policyFile, p)
}

// NodesOfOneVoter returns the nodes that a stopped member knows, if they are too few for more than
// one voter and no other is joining. Otherwise it returns nil.
func (n *Node) NodesOfOneVoter() (ids []int32) {
	im := n.storedImage()
	if im == nil || len(im.Brokers()) > 2 || len(im.Security().Nodes) > len(im.Brokers()) {
		return nil
	}
	for _, b := range im.Brokers() {
		ids = append(ids, b.ID)
	}
	return ids
}

// Authority returns the certificates of the cluster's own authority, or nil if clients see another.
func (n *Node) Authority() []byte {
	if n.Policy == nil || n.Policy.Cert != "" {
		return nil
	}
	authority, _ := n.trust() // A start reports the error.
	return authority
}

// Elsewhere returns l for a client that connects at an address, and has the authority in a file.
func (l Login) Elsewhere(address, caFile string) Login {
	l.address = address
	if l.caFile != "" {
		l.caFile = caFile
	}
	return l
}
