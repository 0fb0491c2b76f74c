package config

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Listener is a named address to listen on or to advertise.
type Listener struct {
	Name     string // upper case
	Host     string // "" means all interfaces, or this machine's host name when advertised
	Port     int32  // 0 binds any free port
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL
}

// listeners holds the parsed listener settings.
type listeners struct {
	clients, controllers []Listener
	advertised           []Listener
	alternate            *Listener
}

// String returns the listener as it is written in a setting.
func (l Listener) String() string { return l.Name + "://" + l.Address() }

// Address returns host:port.
func (l Listener) Address() string { return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))) }

// AlternateListener returns a second address for the only client listener, if that listener's port
// was derived from advertised.listeners. The advertised port may be a host port that is mapped to
// the default port. The server must bind at least one of the two addresses.
func (b *Broker) AlternateListener() (Listener, bool) {
	if b.listeners.alternate == nil {
		return Listener{}, false
	}
	return *b.listeners.alternate, true
}

// Listeners returns the client listeners. There is at least one, unless the node is ControllerOnly.
func (b *Broker) Listeners() []Listener { return b.listeners.clients }

// FirstListener returns the first client listener, or else the first controller listener.
func (b *Broker) FirstListener() Listener {
	return slices.Concat(b.listeners.clients, b.listeners.controllers, []Listener{{}})[0]
}

// ControllerListeners returns the configured listeners that controller.listener.names lists.
func (b *Broker) ControllerListeners() []Listener { return b.listeners.controllers }

// AdvertisedListeners returns the advertised client listeners. It is empty if advertised.listeners
// is not set.
func (b *Broker) AdvertisedListeners() []Listener { return b.listeners.advertised }

// InterBrokerListener returns the name of the listener for traffic between brokers. This is
// inter.broker.listener.name, falling back to the listener named after
// security.inter.broker.protocol and then to the first listener.
func (b *Broker) InterBrokerListener() string {
	name := strings.ToUpper(b.String("inter.broker.listener.name"))
	if name == "" {
		name = b.String("security.inter.broker.protocol")
	}
	if !hasListener(b.listeners.clients, name) && !b.ControllerOnly() {
		name = b.listeners.clients[0].Name
	}
	return name
}

func hasListener(ls []Listener, name string) bool {
	return slices.ContainsFunc(ls, func(l Listener) bool { return l.Name == name })
}

var listenerPattern = regexp.MustCompile(`^(.+)://\[?([0-9a-zA-Z\-%._:]*)\]?:(\d+)$`)

const listenerForm = "NAME://host:port"

// parseListeners parses list, the value of key. It leaves Protocol unset.
func parseListeners(key, list string) ([]Listener, error) {
	var all []Listener
	for _, entry := range splitList(list, false) {
		if entry == "" {
			continue
		}
		m := listenerPattern.FindStringSubmatch(entry)
		if m == nil {
			return nil, &Error{
				Key:     key,
				Value:   entry,
				Reason:  "not a listener",
				Allowed: listenerForm,
			}
		}
		port, err := strconv.ParseUint(m[3], 10, 16)
		if err != nil {
			return nil, &Error{
				Key:     key,
				Value:   entry,
				Reason:  "port is out of range",
				Allowed: "0 to 65535",
			}
		}
		l := Listener{Name: strings.ToUpper(m[1]), Host: m[2], Port: int32(port)}
		if hasListener(all, l.Name) {
			return nil, &Error{
				Key:     key,
				Value:   list,
				Reason:  "listener " + l.Name + " appears twice",
				Allowed: "one entry per name",
			}
		}
		all = append(all, l)
	}
	return all, nil
}

func (b *Broker) readListeners() (listeners, error) {
	var r listeners
	all, err := parseListeners("listeners", b.String("listeners"))
	if err != nil {
		return r, err
	}
	for i, l := range all {
		for _, other := range all[:i] {
			if l.Port != 0 && l.Port == other.Port &&
				(l.Host == other.Host || l.Host == "" || other.Host == "") {
				return r, b.reject("listeners",
					fmt.Sprintf("%s and %s have the same port", other.Name, l.Name),
					"one port per listener")
			}
		}
	}
	protocols, err := b.protocols()
	if err != nil {
		return r, err
	}
	controllers := b.controllerNames()
	for _, l := range all {
		isController := slices.Contains(controllers, l.Name)
		l.Protocol = protocols[l.Name]
		if l.Protocol == "" {
			if !isController {
				return r, b.reject("listeners",
					"no security protocol is defined for listener "+l.Name,
					"a name in listener.security.protocol.map")
			}
			l.Protocol = plaintext
		}
		if isController {
			r.controllers = append(r.controllers, l)
		} else {
			r.clients = append(r.clients, l)
		}
	}
	if b.ControllerOnly() {
		_, err = parseListeners("advertised.listeners", b.String("advertised.listeners"))
		return listeners{controllers: r.controllers}, err
	}
	if len(r.clients) == 0 {
		return r, b.reject("listeners", "no listener for clients",
			"at least one that is not in controller.listener.names")
	}
	name := strings.ToUpper(b.String("inter.broker.listener.name"))
	if name != "" && !hasListener(r.clients, name) {
		return r, &Error{
			Key:     "inter.broker.listener.name",
			Value:   name,
			Reason:  "no such listener",
			Allowed: listenerNames(r.clients),
		}
	}
	r.advertised, err = b.readAdvertised(r.clients, controllers)
	return r, err
}

func listenerNames(ls []Listener) string {
	var all []string
	for _, l := range ls {
		all = append(all, l.Name)
	}
	return strings.Join(all, " or ")
}

func (b *Broker) controllerNames() []string {
	var all []string
	for _, name := range b.List("controller.listener.names") {
		all = append(all, strings.ToUpper(name))
	}
	return all
}

func (b *Broker) readAdvertised(clients []Listener, controllers []string) ([]Listener, error) {
	const key = "advertised.listeners"
	all, err := parseListeners(key, b.String(key))
	if err != nil {
		return nil, err
	}
	var advertised []Listener
	for _, l := range all {
		i := slices.IndexFunc(clients, func(c Listener) bool { return c.Name == l.Name })
		switch {
		case slices.Contains(controllers, l.Name):
			continue
		case i < 0:
			return nil, b.reject(key, "no listener is named "+l.Name,
				"a name in listeners: "+listenerNames(clients))
		case l.Host == "0.0.0.0" || l.Host == "::":
			return nil, b.reject(key, "clients cannot connect to "+l.Host, "a routable address")
		}
		l.Protocol = clients[i].Protocol
		advertised = append(advertised, l)
	}
	return advertised, nil
}

const plaintext = "PLAINTEXT"

var securityProtocols = []string{plaintext, "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// protocols parses listener.security.protocol.map.
func (b *Broker) protocols() (map[string]string, error) {
	const key = "listener.security.protocol.map"
	protocols := map[string]string{}
	for _, entry := range splitList(b.String(key), true) {
		if entry == "" {
			continue
		}
		name, protocol, ok := strings.Cut(entry, ":")
		protocol = strings.ToUpper(strings.TrimSpace(protocol))
		if !ok || !slices.Contains(securityProtocols, protocol) {
			return nil, &Error{
				Key:     key,
				Value:   entry,
				Reason:  "not a security protocol mapping",
				Allowed: "NAME:PROTOCOL with one of " + strings.Join(securityProtocols, ", "),
			}
		}
		protocols[strings.ToUpper(strings.TrimSpace(name))] = protocol
	}
	return protocols, nil
}
