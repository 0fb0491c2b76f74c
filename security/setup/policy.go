package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/credentials"
	"oncelog/internal/member"
	"oncelog/security"
)

const (
	plaintext = "PLAINTEXT"
	saslSSL   = "SASL_SSL"

	// firstNewPort follows the customary ports of the client and controller listeners.
	firstNewPort = 9094
)

// A Policy describes how a broker is secured. With the zero value, every plaintext listener keeps
// its address and requires TLS and a password.
type Policy struct {
	Listen    []string `json:"listen,omitempty"`    // addresses that replace those listeners
	Advertise []string `json:"advertise,omitempty"` // parallel to Listen; may be shorter or hold ""
	KeepOpen  bool     `json:"keepOpen,omitempty"`  // the plaintext ports stay, with all rights
	Hosts     []string `json:"hosts,omitempty"`     // certified; the first is advertised

	// The absolute paths of the user's own files. Key and CA are optional.
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
	CA   string `json:"ca,omitempty"`

	// InPlace is for the nodes of a cluster, which know each other's listeners by name and address.
	// Those stay, and with KeepOpen each takes both plaintext and TLS.
	InPlace bool   `json:"inPlace,omitempty"`
	Stage   string `json:"stage,omitempty"` // until the policy is wholly in force; see cluster.go
}

// A Change modifies a policy. Its zero fields keep what the policy has.
type Change struct {
	Policy
	Close bool // end KeepOpen
	Reset bool // begin with the zero policy
}

// NotLocked returns the error for a command that needs a secured node.
func (n *Node) NotLocked() error {
	if n.clustered && n.hasOwnSecurity() {
		return errors.New(`this cluster is secured by Kafka's settings: ` +
			`manage users with --bootstrap-server and an admin's --command-config`)
	}
	return fmt.Errorf(`%s is not secured: run "oncelog secure", or pass the broker's --config or `+
		`--set log.dirs=DIR`, n.DataDir())
}

func (c *Change) check(n *Node, base *config.Broker) error {
	switch old := n.Policy; {
	case n.clustered && (c.Listen != nil || c.Reset || old != nil && c.KeepOpen && !old.open()):
		return errors.New("the nodes of a cluster keep their addresses and stay secured: leave " +
			"out --listen, --reset and --keep-open")
	case old != nil && old.Cert == "" && c.Cert != "" && n.boundToAuthority():
		return errOneAuthority
	case old == nil && (n.clustered && n.hasOwnSecurity() ||
		base.AuthorizerEnabled() || slices.ContainsFunc(base.Listeners(), isSecure)):
		return errors.New("the configuration already has an authorizer or a listener with TLS " +
			"or SASL, whose users could lose access: remove those settings first")
	case old != nil && c.KeepOpen && !old.KeepOpen && !c.Reset:
		return errors.New("--keep-open would open a secured broker; add --reset if you mean that")
	case c.Cert == "" && c.Key+c.CA != "":
		return errors.New("--key and --ca need --cert")
	case len(c.Advertise) > len(c.Listen):
		return errors.New("each --advertise needs a --listen")
	}
	for _, host := range c.Hosts {
		if member.CheckHost(strings.TrimPrefix(host, "*.")) != nil {
			return member.CheckHost(host)
		}
	}
	return nil
}

func (c *Change) apply(n *Node, base *config.Broker) (*Policy, error) {
	if err := c.check(n, base); err != nil {
		return nil, err
	}
	p := Policy{InPlace: n.clustered}
	if n.Policy != nil && !c.Reset {
		p = *n.Policy
	} else if im := n.storedImage(); im != nil { // The node has lost its policy directory.
		p.InPlace = keepsListeners(im, base)
	} else if n.clustered && n.exists(n.store) && n.record() == nil {
		p.Stage = stageSaved
	}
	p.KeepOpen = (p.KeepOpen || c.KeepOpen) && !c.Close
	if c.Listen != nil {
		p.Listen = c.Listen
		p.Advertise = c.Advertise
	}
	if c.Cert != "" {
		if err := p.useCertificate(c.Cert, c.Key, c.CA); err != nil {
			return nil, err
		}
	}
	if c.Hosts != nil {
		p.Hosts = c.Hosts
	}
	if p.KeepOpen && p.Listen == nil && !p.InPlace {
		p.addSecuredListeners(base)
	}
	return &p, nil
}

func isSecure(l config.Listener) bool { return l.Protocol != plaintext }

// addSecuredListeners gives each open listener a secured one on another port of the same hosts.
func (p *Policy) addSecuredListeners(base *config.Broker) {
	taken := slices.Concat(base.Listeners(), base.ControllerListeners())
	for _, l := range slices.DeleteFunc(slices.Clone(base.Listeners()), isSecure) {
		if l.Port != 0 {
			l.Port = firstNewPort
			for slices.ContainsFunc(taken, func(t config.Listener) bool {
				return t.Port == l.Port
			}) {
				l.Port++
			}
		}
		taken = append(taken, l)
		p.Listen = append(p.Listen, l.Address())
		address := ""
		l.Host = member.Advertised(base, l.Name).Host
		if l.Host != "" {
			address = l.Address()
		}
		p.Advertise = append(p.Advertise, address)
	}
}

func parseAddress(address string) (config.Listener, error) {
	host, text, _ := net.SplitHostPort(address)
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return config.Listener{}, fmt.Errorf("%q is not an address: expected HOST:PORT", address)
	}
	return config.Listener{Host: host, Port: int32(port), Protocol: saslSSL}, nil
}

// clientEndpoints returns the client listeners under the policy. New ones have no name yet.
func (p *Policy) clientEndpoints(base *config.Broker) (all []member.Endpoint, err error) {
	for _, l := range base.Listeners() {
		e := member.Endpoint{Listener: l, Public: member.Advertised(base, l.Name)}
		if !isSecure(l) && p.InPlace {
			e.Protocol = saslSSL
		} else if !isSecure(l) && !p.KeepOpen {
			if len(p.Listen) > 0 {
				continue
			}
			e.Protocol = saslSSL
			if strings.Contains(l.Name, plaintext) {
				e.Name = "" // a name that contains PLAINTEXT would now be misleading
			}
		}
		all = append(all, e)
	}
	for i, address := range p.Listen {
		var e member.Endpoint
		e.Listener, err = parseAddress(address)
		if err == nil && i < len(p.Advertise) && p.Advertise[i] != "" {
			e.Public, err = parseAddress(p.Advertise[i])
		} else if first := base.AdvertisedListeners(); len(first) == 1 &&
			!member.IsLoopback(e.Host) {
			e.Public = e.Listener
			e.Public.Host = first[0].Host
		}
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	return all, nil
}

// advertiseHost makes e advertise the policy's first host, unless the user has chosen another or
// only this machine can connect.
func (p *Policy) advertiseHost(e *member.Endpoint, base *config.Broker) {
	i := slices.IndexFunc(p.Hosts, func(h string) bool { return !strings.HasPrefix(h, "*") })
	chosen := e.Public.Host != "" &&
		(base.IsGiven("advertised.listeners") || !member.IsLoopback(e.Public.Host))
	if i >= 0 && !chosen && !p.InPlace && (p.Cert != "" || !member.IsLoopback(e.Host)) {
		e.Public = config.Listener{Host: p.Hosts[i], Port: cmp.Or(e.Public.Port, e.Port)}
	}
}

// overrides returns the settings that enforce the policy. It leaves alone the listeners that the
// user has secured in another way.
func (n *Node) overrides(base *config.Broker) (map[string]string, error) {
	all, err := n.Policy.clientEndpoints(base)
	if err != nil {
		return nil, err
	}
	clients := len(all)
	all = append(all, n.controllerEndpoints(base)...)
	s := n.authorizer(base)
	s["inter.broker.listener.name"] = ""
	for i := range all {
		e := &all[i]
		e.Name = cmp.Or(e.Name, freeName(all))
		protected := e.UsesTLS() && n.protect(s, base, e.Name) && e.UsesSASL()
		if protected && (i < clients || clients == 0) {
			n.listeners = append(n.listeners, e.Name)
			n.Policy.advertiseHost(e, base)
		}
		if protected && n.clustered {
			n.loginOfNodes(s, e.Name)
		}
		if n.Member != nil {
			n.Member.Expose(e, i == 0 && len(n.Policy.Listen) > 0)
		}
		if strings.EqualFold(e.Name, base.String("inter.broker.listener.name")) {
			delete(s, "inter.broker.listener.name")
		}
	}
	member.SetListeners(s, all)
	// A node without a controller listener still dials those of the others.
	name := base.ControllerEndpoint().Name
	if n.clustered && len(all) == clients {
		s[member.ProtocolMap] += "," + name + ":" + saslSSL
		n.protect(s, base, name)
		n.loginOfNodes(s, name)
	}
	if n.listeners == nil {
		return nil, errors.New(`the data directory is secured, but no listener is left for its ` +
			`admin: add one with "oncelog secure --listen 127.0.0.1:PORT"`)
	}
	if base.String("http.listener") != "" && !n.Policy.open() {
		s["http.security.protocol"] = saslSSL
		n.protect(s, base, config.HTTPListener)
	}
	return s, nil
}

func freeName(all []member.Endpoint) string {
	name := saslSSL
	hasName := func(e member.Endpoint) bool { return e.Name == name }
	for i := 2; slices.ContainsFunc(all, hasName); i++ {
		name = fmt.Sprint(saslSSL, i)
	}
	return name
}

func (n *Node) authorizer(base *config.Broker) map[string]string {
	supers := slices.DeleteFunc(base.SuperUsers(), func(user string) bool {
		return user == security.Anonymous || user == principal(Admin)
	})
	supers = append(supers, principal(Admin))
	if n.Policy.open() {
		supers = append(supers, security.Anonymous)
	}
	if n.clustered || n.exists(filepath.Join(n.home, credentials.KeyFile)) {
		supers = append(supers, principal(NodeUser))
	}
	return map[string]string{
		"authorizer.class.name": cmp.Or(base.String("authorizer.class.name"),
			"org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
		"allow.everyone.if.no.acl.found": "false",
		"super.users":                    strings.Join(supers, ";"),
	}
}

// protect adds the certificate and SCRAM to the settings of a listener, unless it has a keystore
// under its own prefix. It hides general settings, which an open broker may have left over.
func (n *Node) protect(s map[string]string, base *config.Broker, listener string) bool {
	view := base.ForListener(listener)
	prefix := "listener.name." + strings.ToLower(listener) + "."
	own := func(key string) bool { return view.Key(key) != key }
	if own("ssl.keystore.location") || own("ssl.keystore.key") {
		return false
	}
	hidden := strings.Fields("ssl.keystore.password ssl.key.password ssl.keystore.key " +
		"ssl.keystore.key.location ssl.keystore.certificate.chain sasl.jaas.config")
	if view.String("ssl.client.auth") == "none" {
		hidden = append(hidden, "ssl.truststore.location", "ssl.truststore.certificates")
	}
	mechanisms := []string{"SCRAM-SHA-512", "SCRAM-SHA-256"}
	if own("sasl.enabled.mechanisms") {
		mechanisms = sortedSet(append(mechanisms, view.List("sasl.enabled.mechanisms")...))
	} else {
		hidden = append(hidden, "java.security.auth.login.config")
	}
	for _, key := range hidden {
		if view.IsSet(key) {
			s[prefix+key] = ""
		}
	}
	if listener != config.HTTPListener {
		s[prefix+"sasl.enabled.mechanisms"] = strings.Join(mechanisms, ",")
	}
	s[prefix+"ssl.keystore.type"] = "PEM"
	s[prefix+"ssl.keystore.location"] = cmp.Or(n.Policy.Cert, n.path(keyFile))
	if n.Policy.Key != "" {
		s[prefix+"ssl.keystore.key.location"] = n.Policy.Key
	}
	return true
}

func sortedSet(s []string) []string { return slices.Compact(slices.Sorted(slices.Values(s))) }
