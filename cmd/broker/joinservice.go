package main

import (
	"cmp"

	"oncelog/security/setup"
)

// packagedID is the node.id in the settings of the package.
const packagedID = 1

// joinAsService is like join, for the installed service. That has run alone since its installation.
func (p *process) joinAsService(
	s source, token string, o setup.JoinOptions,
) (n *setup.Node, joined bool, err error) {
	t, err := p.readToken(token)
	if err != nil {
		return nil, false, err
	}
	n, err = s.load(nil)
	if err == nil {
		err = cmp.Or(n.CheckRemoved(), p.checkServiceHas(s))
	}
	if err != nil {
		return nil, false, err
	}
	already, hasData := n.Joined(&t)
	if already {
		return p.join(s, t.Encode(), o)
	}
	o.SetAside = hasData != nil
	if o.SetAside && t.IsFor(n.ClusterID()) {
		return nil, false, hasData
	}
	if o.SetAside {
		if err := checkNoPartitions(n); err != nil {
			return nil, false, err
		}
	}
	undo, err := p.stopService(n)
	if err != nil {
		return nil, false, err
	}
	if o.SetAside {
		err = checkNeverUsed(n)
	}
	o.OverruleID = n.Config.NodeID() == packagedID
	if err == nil {
		n, joined, err = p.join(s, t.Encode(), o)
	}
	if err != nil {
		undo()
	}
	return n, joined, err
}

func (p *process) finishServiceJoin(n *setup.Node, joined, noStart bool) error {
	if joined {
		p.notef("Joined cluster %s as node %d.", n.ClusterID(), n.Config.NodeID())
	} else {
		p.notef("This is node %d of that cluster already.", n.Config.NodeID())
	}
	if noStart {
		return nil
	}
	return p.startService(n)
}
