package config

import (
	"cmp"
	"fmt"
	"net"
	"strings"

	"oncelog/internal/sorting"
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
	sorting.SortStableFunc(voters, func(a, b Voter) int { return cmp.Compare(a.ID, b.ID) })
	return voters
}

const controllerMechanismKey = "sasl.mechanism.controller.protocol"

// checkVoters rejects a clustered node that its peers could not reach.
func (b *Broker) checkVoters() error {
	const key = "controller.quorum.voters"
	if !b.IsSet("node.id") {
		return &Error{Key: "node.id", Reason: "it must be set to this node's id in " + key}
	}
	voters := b.Voters()
	if mechanism := b.String(controllerMechanismKey); voters[0].Listener.UsesSASL() &&
		mechanism != "PLAIN" && mechanism != "OAUTHBEARER" {
		return b.reject(controllerMechanismKey, "voters log in before they have metadata",
			"PLAIN or OAUTHBEARER")
	}
	for i, v := range voters {
		if reason := v.invalidReason(voters[:i]); reason != "" {
			return b.reject(key, reason,
				"one id@host:port per node, with the address of its controller listener")
		}
		if v.ID == b.NodeID() && !hasListener(b.ControllerListeners(), v.Listener.Name) {
			return b.reject("controller.listener.names", "a voter needs a controller listener",
				"the name of an entry of listeners, such as CONTROLLER://:9093")
		}
	}
	return nil
}

// invalidReason returns why v is invalid or conflicts with the other voters, or "".
func (v Voter) invalidReason(others []Voter) string {
	l := v.Listener
	if l.Host == "" || net.ParseIP(l.Host).IsUnspecified() || l.Port == 0 {
		return fmt.Sprintf("no node can connect to voter %d at %s", v.ID, l.Address())
	}
	for _, other := range others {
		switch {
		case other.ID == v.ID:
			return fmt.Sprintf("node id %d appears twice", v.ID)
		case strings.EqualFold(other.Listener.Address(), l.Address()):
			return fmt.Sprintf("voters %d and %d have the same address", other.ID, v.ID)
		}
	}
	return ""
}
