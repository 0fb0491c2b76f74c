package member

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
)

// File is beside the metadata, and holds a Member as JSON.
const File = "member.json"

// The default controller listener.
const (
	ControllerName = "CONTROLLER"
	ControllerPort = 9093
)

// A Member is what "invite" or "join" has chosen for a node, so that it needs no settings. Those
// that the user gives take precedence, except for its id and its quorum.
type Member struct {
	NodeID    int32  `json:"nodeId"`
	ClusterID string `json:"clusterId,omitempty"`
	Host      string `json:"host"` // under which other machines reach it
	Rack      string `json:"rack,omitempty"`
	Roles     string `json:"roles"`
	// OverruledID is the node.id that the settings of a package give every machine.
	OverruledID *int32 `json:"overruledId,omitempty"`
	// Founder means that the node forms the cluster if it has no metadata.
	Founder bool `json:"founder,omitempty"`

	Controller  Port     `json:"controller"`
	Listeners   []Port   `json:"listeners,omitempty"` // nil on the first node
	InterBroker string   `json:"interBroker,omitempty"`
	Bootstrap   []string `json:"bootstrap,omitempty"`

	Settings map[string]string `json:"settings,omitempty"` // of the node that admitted it
}

// A Port is a listener without its host.
type Port struct {
	Name string `json:"name"`
	Port int32  `json:"port"`
}

// Has reports whether the member has a role.
func (m *Member) Has(role string) bool { return slices.Contains(strings.Split(m.Roles, ","), role) }

func (m *Member) listener(p Port) config.Listener {
	l := config.Listener{Name: p.Name, Port: p.Port, Protocol: plaintext}
	if IsLoopback(m.Host) {
		l.Host = m.Host
	}
	return l
}

// Expose makes e advertise an address for other machines. Nodes need to reach it if widen is set.
func (m *Member) Expose(e *Endpoint, widen bool) {
	if widen && IsLoopback(e.Host) && !IsLoopback(m.Host) {
		e.Host = ""
	}
	if IsWildcard(e.Public.Host) || IsLoopback(e.Public.Host) && !IsLoopback(e.Host) {
		e.Public = config.Listener{Host: m.Host, Port: cmp.Or(e.Public.Port, e.Port)}
		if IsLoopback(e.Host) {
			e.Public.Host = e.Host
		}
	}
}

// endpoints returns the client listeners, and then the controller's.
func (m *Member) endpoints(base *config.Broker) (all []Endpoint) {
	for _, l := range base.Listeners() {
		all = append(all, Endpoint{l, Advertised(base, l.Name)})
	}
	own := all
	if m.Listeners != nil {
		all = nil
		for i, p := range m.Listeners {
			e := Endpoint{Listener: m.listener(p)}
			if i < len(own) && base.IsGiven("listeners") {
				e.Host = own[i].Host
				e.Port = own[i].Port
			}
			if i < len(own) && base.IsGiven("advertised.listeners") {
				e.Public = own[i].Public
			}
			all = append(all, e)
		}
	}
	for i := range all {
		m.Expose(&all[i], all[i].Name == cmp.Or(m.InterBroker, base.InterBrokerListener()))
	}
	if !m.Has("broker") {
		all = nil
	}
	if !m.Has("controller") {
		return all
	}
	e := Endpoint{Listener: m.listener(m.Controller)}
	if public, ok := base.AdvertisedController(); ok {
		own := Named(base.ControllerListeners(), public.Name)
		e.Host = own.Host
		e.Port = own.Port
		if base.IsGiven("advertised.listeners") {
			e.Public = public
		}
	}
	m.Expose(&e, true)
	return append(all, e)
}

// Overrides returns the settings that make base the member.
func (m *Member) Overrides(base *config.Broker) (map[string]string, error) {
	id := base.Int("node.id")
	isOverruled := m.OverruledID != nil && id == int64(*m.OverruledID)
	if base.IsGiven("node.id") && id != int64(m.NodeID) && !isOverruled {
		return nil, fmt.Errorf("node.id is %d, but this directory has joined its cluster as "+
			"node %d",
			id, m.NodeID)
	}
	s := maps.Clone(m.Settings)
	if s == nil {
		s = map[string]string{}
	}
	s["broker.rack"] = m.Rack
	s["process.roles"] = m.Roles
	maps.DeleteFunc(s, func(key, _ string) bool { return base.IsGiven(key) })
	roles := *m
	roles.Roles = cmp.Or(s["process.roles"], base.String("process.roles"))
	if m.Listeners == nil {
		// A single node may lack a role.
		roles.Roles = m.Roles
		s["process.roles"] = m.Roles
	}
	s["node.id"] = strconv.Itoa(int(m.NodeID))
	s["broker.id"] = ""
	s["controller.listener.names"] = m.Controller.Name
	s["controller.quorum.voters"] = ""
	if key := "controller.quorum.bootstrap.servers"; len(base.List(key)) < 2 {
		s[key] = strings.Join(m.Bootstrap, ",")
	}
	if m.ClusterID != "" {
		s["cluster.id"] = m.ClusterID
	}
	if m.InterBroker != "" && roles.Has("broker") {
		s["inter.broker.listener.name"] = m.InterBroker
	}
	SetListeners(s, roles.endpoints(base))
	if !roles.Has("controller") {
		s[ProtocolMap] += "," + m.Controller.Name + ":" + plaintext
	}
	return s, nil
}
