package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// QuorumState is what a node's directory says about its part in a quorum. The settings cannot tell,
// because the same file serves a single node and the first node of a dynamic quorum.
type QuorumState struct {
	Member bool // the metadata belongs to a quorum, or will
	// Initial is how kafka-storage has formatted the node: "", Standalone, NoInitialControllers, or
	// the list of --initial-controllers.
	Initial string
}

// Values of QuorumState.Initial.
const (
	Standalone           = "standalone"
	NoInitialControllers = "none"
)

// ParseQuorumState parses the content of Broker.QuorumFile.
func ParseQuorumState(data []byte) QuorumState {
	values, _ := parseProperties(DecodeText(data))
	return QuorumState{strings.TrimSpace(values["member"]) == "true", values["initial.controllers"]}
}

// Encode reverses ParseQuorumState.
func (m QuorumState) Encode() []byte {
	return fmt.Appendf(nil, "member=%t\ninitial.controllers=%s\n", m.Member,
		EscapeProperty(m.Initial))
}

// MetadataHome returns metadata.log.dir, or else the first log directory.
func (b *Broker) MetadataHome() string {
	return cmp.Or(b.String("metadata.log.dir"), b.LogDirs()[0])
}

// QuorumFile returns the name of the file that stores the QuorumState.
func (b *Broker) QuorumFile() string {
	return filepath.Join(b.MetadataHome(), "quorum.properties")
}

// loadQuorumState ignores errors. The server reports a directory that it cannot read.
func (b *Broker) loadQuorumState() {
	if info, err := os.Stat(b.QuorumFile()); err == nil && info.Mode().IsRegular() {
		text, _ := ReadText(b.QuorumFile())
		b.quorum = ParseQuorumState([]byte(text))
	}
}

// QuorumState returns what Load has found, or what WithQuorumState has set.
func (b *Broker) QuorumState() QuorumState { return b.quorum }

// WithQuorumState returns b's static configuration with m, and without the caps of Standalone.
func (b *Broker) WithQuorumState(m QuorumState) *Broker {
	changed := cmp.Or(b.uncapped, b).derive(nil, nil)
	changed.quorum = m
	changed.initialUsers = b.initialUsers
	return changed
}

// Clustered reports whether the node is a member of a quorum, and not a single node.
func (b *Broker) Clustered() bool {
	return b.quorum.Member || len(b.List("controller.quorum.voters")) > 1
}

// ControllerOnly reports whether the node has no broker.
func (b *Broker) ControllerOnly() bool { return b.String("process.roles") == "controller" }

func (b *Broker) brokerOnly() bool { return b.String("process.roles") == "broker" }

const bootstrapKey = "controller.quorum.bootstrap.servers"

// SeeksCluster reports whether a node without metadata must form or join a cluster. Kafka's stock
// file has one bootstrap server, the node itself, and means a single node.
func (b *Broker) SeeksCluster() bool {
	bootstrap := b.List(bootstrapKey)
	voters := b.Voters()
	initial := b.quorum.Initial
	switch {
	case b.Clustered(), b.ControllerOnly(), len(bootstrap) > 1:
		return true
	case initial != "":
		return initial != Standalone
	case b.brokerOnly():
		return len(bootstrap) > 0 || len(voters) > 0 && voters[0].ID != b.NodeID()
	}
	own, _ := b.AdvertisedController()
	return b.Bool("controller.quorum.auto.join.enable") && len(bootstrap) > 0 &&
		!strings.EqualFold(bootstrap[0], own.Address())
}

// AdvertisedController returns the controller listener as other nodes reach it. ok is false if the
// node has none. The host is empty if no setting names one.
func (b *Broker) AdvertisedController() (l Listener, ok bool) {
	l = b.ControllerEndpoint()
	named := func(c Listener) bool { return c.Name == l.Name }
	i := slices.IndexFunc(b.listeners.controllers, named)
	if i < 0 || b.brokerOnly() {
		return l, false
	}
	for _, v := range b.Voters() {
		if v.ID == b.NodeID() {
			return v.Listener, true
		}
	}
	bound := b.listeners.controllers[i]
	advertised, _ := parseListeners("", b.String("advertised.listeners")) // checked by Load
	i = slices.IndexFunc(advertised, named)
	if i >= 0 {
		l.Host = advertised[i].Host
		l.Port = advertised[i].Port
	}
	hosts := []string{l.Host, bound.Host}
	for _, a := range slices.Concat(b.listeners.advertised, b.Listeners()) {
		if a.Name == b.InterBrokerListener() {
			hosts = append(hosts, a.Host)
		}
	}
	hosts = slices.DeleteFunc(hosts, func(h string) bool { return net.ParseIP(h).IsUnspecified() })
	l.Host = cmp.Or(hosts...)
	l.Port = cmp.Or(l.Port, bound.Port)
	return l, true
}

// An InitialController is an entry of kafka-storage's --initial-controllers.
type InitialController struct {
	ID          int32
	Address     string
	DirectoryID string
}

// ParseInitialControllers parses a list of id@host:port:directory.
func ParseInitialControllers(list string) (all []InitialController, err error) {
	var voters []Voter
	for _, entry := range splitList(list, true) {
		i := max(strings.LastIndexByte(entry, ':'), 0)
		id, endpoint, ok := splitVoter(entry[:i])
		if !ok {
			return nil, fmt.Errorf("%q is not id@host:port:directory", entry)
		}
		v := Voter{ID: id}
		v.Listener.Host, v.Listener.Port, _ = splitEndpoint(endpoint)
		if reason := v.invalidReason(voters); reason != "" {
			return nil, errors.New(reason)
		}
		voters = append(voters, v)
		all = append(all, InitialController{id, endpoint, entry[i+1:]})
	}
	return all, nil
}
