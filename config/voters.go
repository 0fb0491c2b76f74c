package config

import (
	"cmp"
	"slices"
)

// A Voter is an entry of controller.quorum.voters.
type Voter struct {
	ID int32
	// Listener is the voter's controller listener, with this node's name and protocol for it.
	Listener Listener
}

// Clustered reports whether the node is one of several: controller.quorum.voters has more than one
// entry.
func (b *Broker) Clustered() bool { return len(b.List("controller.quorum.voters")) > 1 }

// Voters returns controller.quorum.voters, sorted by id.
func (b *Broker) Voters() []Voter {
	l := Listener{Protocol: plaintext}
	if names := b.controllerNames(); len(names) > 0 {
		protocols, _ := b.protocols() // checked by Load
		l.Name, l.Protocol = names[0], cmp.Or(protocols[names[0]], plaintext)
	}
	var voters []Voter
	for _, entry := range b.List("controller.quorum.voters") {
		id, endpoint, _ := splitVoter(entry)
		l.Host, l.Port, _ = splitEndpoint(endpoint)
		voters = append(voters, Voter{id, l})
	}
	slices.SortStableFunc(voters, func(a, b Voter) int { return cmp.Compare(a.ID, b.ID) })
	return voters
}

// checkVoters rejects a clustered node that its peers could not reach.
func (b *Broker) checkVoters() error {
	const key = "controller.quorum.voters"
	voters := b.Voters()
	for i, v := range voters {
		if i > 0 && v.ID == voters[i-1].ID {
			return &Error{
				Key: key, Value: b.String(key),
				Reason: "a node id appears twice", Allowed: "one entry per node",
			}
		}
		if v.ID == b.NodeID() && !hasListener(b.ControllerListeners(), v.Listener.Name) {
			return &Error{
				Key: "controller.listener.names", Value: b.String("controller.listener.names"),
				Reason:  "a voter needs a controller listener",
				Allowed: "the name of an entry of listeners, such as CONTROLLER://:9093",
			}
		}
	}
	return nil
}
