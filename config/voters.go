package config

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
)

// A Voter is an entry of controller.quorum.voters.
type Voter struct {
	ID int32
	// Listener is the voter's controller listener, with this node's name and protocol for it.
	Listener Listener
}

// ControllerEndpoint returns the name and protocol of the listener that controllers serve.
func (b *Broker) ControllerEndpoint() Listener {
	l := Listener{Protocol: plaintext}
	if names := b.controllerNames(); len(names) > 0 {
		protocols, _ := b.protocols() // checked by Load
		l.Name = names[0]
		l.Protocol = cmp.Or(protocols[names[0]], plaintext)
	}
	return l
}

// Voters returns controller.quorum.voters, sorted by id.
func (b *Broker) Voters() []Voter {
	l := b.ControllerEndpoint()
	var voters []Voter
	for _, entry := range b.List("controller.quorum.voters") {
		id, endpoint, _ := splitVoter(entry)
		l.Host, l.Port, _ = splitEndpoint(endpoint)
		voters = append(voters, Voter{id, l})
	}
	slices.SortStableFunc(voters, func(a, b Voter) int { return cmp.Compare(a.ID, b.ID) })
	return voters
}

const controllerMechanismKey = "sasl.mechanism.controller.protocol"

// checkMember rejects a clustered node that could not talk to the others.
func (b *Broker) checkMember() error {
	const key = "controller.quorum.voters"
	voters := b.Voters()
	endpoint := b.ControllerEndpoint()
	if !b.IsSet("node.id") && len(voters) > 1 {
		return &Error{Key: "node.id", Reason: "it must be set to this node's id in " + key}
	}
	if !b.IsSet("node.id") {
		return &Error{Key: "node.id", Reason: "each node of a cluster needs an id of its own"}
	}
	if mechanism := b.String(controllerMechanismKey); endpoint.UsesSASL() &&
		mechanism != "PLAIN" && mechanism != "OAUTHBEARER" {
		return b.reject(controllerMechanismKey, "voters log in before they have metadata",
			"PLAIN or OAUTHBEARER")
	}
	hasID := func(address string) bool { return strings.Contains(address, "@") }
	if slices.ContainsFunc(b.List(bootstrapKey), hasID) {
		return b.reject(bootstrapKey, "its entries have no node id", "host:port,host:port")
	}
	listed := false
	for i, v := range voters {
		if reason := v.invalidReason(voters[:i]); reason != "" {
			return b.reject(key, reason,
				"one id@host:port per node, with the address of its controller listener")
		}
		listed = listed || v.ID == b.NodeID()
	}
	switch _, reachable := b.AdvertisedController(); {
	case listed && b.brokerOnly():
		return b.reject("process.roles", "this node is in "+key, "broker,controller")
	case !reachable && (listed || slices.Contains(b.List("process.roles"), "controller")):
		return b.reject("controller.listener.names", "a voter needs a controller listener",
			"the name of an entry of listeners, such as CONTROLLER://:9093")
	case !reachable && len(voters) == 0 && len(b.List(bootstrapKey)) == 0:
		return &Error{
			Key:     bootstrapKey,
			Reason:  "this node belongs to a cluster, and needs to find its controllers",
			Allowed: "the addresses of their controller listeners",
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
