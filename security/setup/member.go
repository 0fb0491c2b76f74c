package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/logdir"
)

// These are beside the metadata.
const (
	memberFile  = "member.json"
	removedFile = "removed.txt"
)

const (
	controllerName = "CONTROLLER"
	controllerPort = 9093
)

// A Member is what "invite" or "join" has chosen for a node, so that it needs no settings. Those
// that the user gives take precedence, except for its id and its quorum.
type Member struct {
	NodeID    int32  `json:"nodeId"`
	ClusterID string `json:"clusterId,omitempty"`
	Host      string `json:"host"` // under which other machines reach it
	Rack      string `json:"rack,omitempty"`
	Roles     string `json:"roles"`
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

func (m *Member) has(role string) bool { return slices.Contains(strings.Split(m.Roles, ","), role) }

func (m *Member) listener(p Port) config.Listener {
	l := config.Listener{Name: p.Name, Port: p.Port, Protocol: plaintext}
	if isLoopback(m.Host) {
		l.Host = m.Host
	}
	return l
}

// expose makes e advertise an address for other machines. Nodes need to reach it if widen is set.
func (m *Member) expose(e *endpoint, widen bool) {
	if widen && isLoopback(e.Host) && !isLoopback(m.Host) {
		e.Host = ""
	}
	if isWildcard(e.public.Host) || isLoopback(e.public.Host) && !isLoopback(e.Host) {
		e.public = config.Listener{Host: m.Host, Port: cmp.Or(e.public.Port, e.Port)}
		if isLoopback(e.Host) {
			e.public.Host = e.Host
		}
	}
}

// endpoints returns the client listeners, and then the controller's.
func (m *Member) endpoints(base *config.Broker) (all []endpoint) {
	for _, l := range base.Listeners() {
		all = append(all, endpoint{l, advertised(base, l.Name)})
	}
	own := all
	if m.Listeners != nil {
		all = nil
		for i, p := range m.Listeners {
			e := endpoint{Listener: m.listener(p)}
			if i < len(own) && base.IsGiven("listeners") {
				e.Host = own[i].Host
				e.Port = own[i].Port
			}
			if i < len(own) && base.IsGiven("advertised.listeners") {
				e.public = own[i].public
			}
			all = append(all, e)
		}
	}
	for i := range all {
		m.expose(&all[i], all[i].Name == cmp.Or(m.InterBroker, base.InterBrokerListener()))
	}
	if !m.has("broker") {
		all = nil
	}
	if !m.has("controller") {
		return all
	}
	e := endpoint{Listener: m.listener(m.Controller)}
	if public, ok := base.AdvertisedController(); ok {
		own := named(base.ControllerListeners(), public.Name)
		e.Host = own.Host
		e.Port = own.Port
		if base.IsGiven("advertised.listeners") {
			e.public = public
		}
	}
	m.expose(&e, true)
	return append(all, e)
}

// settings returns those that make base the member.
func (m *Member) settings(base *config.Broker) (map[string]string, error) {
	if id := base.Int("node.id"); base.IsGiven("node.id") && id != int64(m.NodeID) {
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
	if m.InterBroker != "" && roles.has("broker") {
		s["inter.broker.listener.name"] = m.InterBroker
	}
	listen(s, roles.endpoints(base))
	if !roles.has("controller") {
		s[protocolMap] += "," + m.Controller.Name + ":" + plaintext
	}
	return s, nil
}

const protocolMap = "listener.security.protocol.map"

// listen sets the settings that open and advertise the endpoints.
func listen(s map[string]string, all []endpoint) {
	var bound, protocols, public []string
	for _, e := range all {
		bound = append(bound, e.String())
		protocols = append(protocols, e.Name+":"+e.Protocol)
		if e.public != (config.Listener{}) {
			public = append(public, e.Name+"://"+e.public.Address())
		}
	}
	s["listeners"] = strings.Join(bound, ",")
	s[protocolMap] = strings.Join(protocols, ",")
	s["advertised.listeners"] = strings.Join(public, ",")
}

// findMember reads the member file, unless n has a Member already.
func (n *Node) findMember(base *config.Broker) (err error) {
	n.home, err = filepath.Abs(base.MetadataHome())
	if err != nil || n.Member != nil || n.ignoresMember {
		return err
	}
	name := filepath.Join(n.home, memberFile)
	m := new(Member)
	if info, err := n.fsys.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil // the server reports a directory that it cannot read
	}
	if err := n.readJSON(name, m); err != nil {
		return fmt.Errorf("%w: restore it, or replace this node with an empty one", err)
	}
	n.Member = m
	return nil
}

// ClusterID returns the id of the cluster whose data the node has, or "".
func (n *Node) ClusterID() string {
	p, err := logdir.ReadProperties(n.fsys, n.home)
	if err != nil {
		p, _ = logdir.ReadProperties(n.fsys, n.logDir)
	}
	if n.Member != nil {
		return cmp.Or(p.ClusterID, n.Member.ClusterID)
	}
	return p.ClusterID
}

// Clustered reports whether the node belongs to a cluster, or will at its first start.
func (n *Node) Clustered() bool { return n.clustered }

// errOwnSecurity is for a node whose certificates and logins only its operator can hand on.
var errOwnSecurity = errors.New(`this node is secured by Kafka's settings, which a token cannot ` +
	`carry: see cluster-settings.md, and run "oncelog cluster balance on"`)

// CheckInvite returns why the node cannot admit others, or nil.
func (n *Node) CheckInvite() error {
	switch {
	case n.hasOwnSecurity():
		return errOwnSecurity
	case n.Policy == nil:
	case n.Policy.open() || n.exists(closingFile):
		return errors.New(`the cluster still admits clients without a login: finish with ` +
			`"oncelog secure close" and "oncelog secure apply" first`)
	case n.Policy.Cert == "" && !n.exists(caKeyFile):
		return fmt.Errorf("a new node needs a certificate: put %s back", n.path(caKeyFile))
	}
	return nil
}

func (n *Node) hasOwnSecurity() bool {
	all := slices.Concat(n.open.Listeners(), n.open.ControllerListeners())
	return slices.ContainsFunc(all, isSecure) ||
		n.open.ControllerEndpoint().Protocol != plaintext ||
		n.Policy == nil && n.open.AuthorizerEnabled()
}

// Private reports whether only this machine can reach the node.
func (n *Node) Private() bool {
	return isLoopback(named(n.Config.Listeners(), n.Config.InterBrokerListener()).Host)
}

// BecomeMember stores what makes a single node a cluster of one from its next start. host may be
// "". undo removes that again.
func (n *Node) BecomeMember(host string) (undo func(), err error) {
	if host == "" {
		host = advertised(n.Config, n.Config.InterBrokerListener()).Host
		if isLoopback(host) {
			host = ""
		}
	}
	m := &Member{
		NodeID: int32(n.Config.Int("node.id")), Host: cmp.Or(host, outwardAddress()),
		Roles: "broker,controller", Controller: Port{controllerName, controllerPort},
	}
	if m.Host == "" {
		return nil, errors.New("this machine has no network address: pass one with --host")
	}
	if err := checkHost(m.Host); err != nil {
		return nil, err
	}
	if own := n.Config.ControllerListeners(); len(own) > 0 {
		m.Controller = Port{own[0].Name, own[0].Port}
	} else {
		l, err := m.listenFrom(&m.Controller)
		if err != nil {
			return nil, err
		}
		l.Close()
	}
	if n.Policy != nil {
		if err := n.ensureNodePassword(); err != nil {
			return nil, err
		}
	}
	name := filepath.Join(n.home, memberFile)
	return func() { _ = n.fsys.Remove(name) }, n.writeJSON(name, m)
}

// listenFrom opens the first free port from that of p on, and stores it in p.
func (m *Member) listenFrom(p *Port) (l net.Listener, err error) {
	for range 100 {
		l, err = net.Listen("tcp", m.listener(*p).Address())
		if err == nil {
			break
		}
		p.Port++
	}
	return l, err
}

// outwardAddress returns the address from which this machine would reach others, or "".
func outwardAddress() string {
	// Connecting a UDP socket only looks up the route. The address is for documentation (RFC 5737).
	if conn, err := net.Dial("udp", "192.0.2.1:9"); err == nil {
		defer conn.Close()
		return conn.LocalAddr().(*net.UDPAddr).IP.String()
	}
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if a, ok := addr.(*net.IPNet); ok && a.IP.IsGlobalUnicast() {
			return a.IP.String()
		}
	}
	return ""
}

// MarkRemoved records that the node has been removed.
func (n *Node) MarkRemoved() error {
	const text = "This node has been removed from its cluster.\n"
	return n.write(filepath.Join(n.home, removedFile), []byte(text), public)
}

// Leave is like MarkRemoved, and also deletes the node's copies of the cluster's secrets.
func (n *Node) Leave() error {
	err := n.MarkRemoved()
	for _, name := range []string{
		caKeyFile, nodeFile, keyFile, passwordFile, Admin + ".properties", Admin + ".conf",
		recallFile,
	} {
		if e := n.fsys.Remove(n.path(name)); err == nil && !errors.Is(e, fs.ErrNotExist) {
			err = e
		}
	}
	return err
}

// ErrRemoved is the error for a node that has left its cluster.
var ErrRemoved = errors.New("has been removed from its cluster")

// CheckRemoved returns ErrRemoved if Leave has been called for the node.
func (n *Node) CheckRemoved() error {
	if _, err := n.fsys.Stat(filepath.Join(n.home, removedFile)); err != nil {
		return nil
	}
	return fmt.Errorf(`the node in %s %w: to use this machine again, move that directory away and `+
		`run "oncelog join"`, n.home, ErrRemoved)
}
