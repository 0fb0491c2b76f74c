package config

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
)

// removedAddressKeys are the keys that set the broker's addresses before Kafka 3.0.
var removedAddressKeys = []string{"host.name", "port", "advertised.host.name", "advertised.port"}

// deriveListeners derives listeners and advertised.listeners if the user has set only one of them,
// or only the removed address keys.
func (l *loader) deriveListeners() error {
	for _, key := range removedAddressKeys {
		if l.entries[key].value == "" {
			delete(l.entries, key)
		}
	}
	bound, err := l.listenersOf("listeners")
	if err != nil || len(bound) == 0 {
		return err
	}
	advertised, err := l.listenersOf("advertised.listeners")
	if err != nil {
		return err
	}
	if l.given("advertised.listeners") && !l.given("listeners") && !l.given("host.name") &&
		!l.given("port") {
		l.listenAsAdvertised(bound, advertised)
	}
	// The removed keys describe one listener: PLAINTEXT, or else the first.
	i := slices.IndexFunc(bound, func(b Listener) bool { return b.Name == plaintext })
	main := bound[max(0, i)]
	if !l.given("listeners") &&
		(l.given("advertised.host.name") || l.given("advertised.listeners")) {
		main.Host = "" // clients connect from other hosts
		if l.given("advertised.host.name") {
			l.entries["listeners"] = entry{
				value: main.String(), origin: "default with an advertised host",
			}
		}
	}
	main, err = l.applyRemoved("listeners", main, "host.name", "port")
	if err != nil {
		return err
	}
	// A default for advertised.listeners describes the default port. A file or a Bitnami variable
	// that sets listeners relies on Kafka's default instead.
	e := l.entries["listeners"]
	if l.given("listeners") && !l.given("advertised.listeners") {
		if e.rank == fromFile || l.literal["listeners"] != e.value || len(advertised) != 1 ||
			advertised[0].Name != main.Name || advertised[0].Port != main.Port {
			delete(l.entries, "advertised.listeners")
		}
	}
	if net.ParseIP(main.Host).IsUnspecified() {
		main.Host = ""
	}
	_, err = l.applyRemoved("advertised.listeners", main, "advertised.host.name", "advertised.port")
	if l.given("advertised.listeners") && !l.given(neighborsKey) {
		delete(l.entries, neighborsKey) // every client gets the address that the user has set
	}
	return err
}

const neighborsKey = "advertised.neighbors.enable"

// AdvertisesToNeighbors reports whether clients of a listener that run in other containers get the
// address that they have connected to, because the advertised one would lead them to themselves.
func (b *Broker) AdvertisesToNeighbors(listener string) bool {
	return b.Bool(neighborsKey) && !b.Clustered() &&
		slices.ContainsFunc(b.AdvertisedListeners(), func(l Listener) bool {
			return l.Name == listener &&
				(strings.EqualFold(l.Host, "localhost") || net.ParseIP(l.Host).IsLoopback())
		})
}

// listenersOf parses the value of key, or its default.
func (l *loader) listenersOf(key string) ([]Listener, error) {
	e := l.entries[key]
	if e.err != nil {
		return nil, &Error{Key: key, Value: e.value, Reason: e.err.Error()}
	}
	return parseListeners(key, cmp.Or(e.value, brokerKeys().find(key).Default))
}

// listenAsAdvertised sets listeners to the advertised names and ports on all interfaces, as the
// Apache and Confluent images do. If advertised.listeners does not come from the environment and
// names only the default listener, the default is kept, as in Kafka.
func (l *loader) listenAsAdvertised(defaults, advertised []Listener) {
	e := l.entries["advertised.listeners"]
	fits := len(advertised) == 1 && advertised[0].Name == defaults[0].Name
	if len(advertised) == 0 || fits && e.rank != fromEnv {
		return
	}
	if fits && advertised[0].Port != defaults[0].Port {
		l.alternate = &defaults[0]
	}
	var list []string
	for _, a := range advertised {
		list = append(list, Listener{Name: a.Name, Port: a.Port}.String())
	}
	l.entries["listeners"] = entry{
		value: strings.Join(list, ","), origin: "derived from " + e.origin, rank: e.rank,
	}
}

// applyRemoved sets key to base with the host and port from two removed keys, and returns that
// listener. An explicit value of key takes precedence, as in every Kafka that supported both.
func (l *loader) applyRemoved(
	key string, base Listener, hostKey, portKey string,
) (Listener, error) {
	var sources []string
	var last entry
	for _, removed := range []string{hostKey, portKey} {
		e, ok := l.entries[removed]
		if !ok {
			continue
		}
		last = e
		if e.rank == fromEnv {
			sources = append(sources, e.origin)
		} else {
			sources = append(sources, removed+" ("+e.origin+")")
		}
	}
	if len(sources) == 0 {
		return base, nil
	}
	origin := strings.Join(sources, " and ")
	if l.given(key) {
		l.warnf("%s: ignored, since %s is set", origin, l.entries[key].spell(key))
		return base, nil
	}
	base.Host = cmp.Or(strings.Trim(l.entries[hostKey].value, "[] \r\n"), base.Host)
	if e, ok := l.entries[portKey]; ok {
		port, err := strconv.ParseUint(strings.TrimSpace(e.value), 10, 16)
		if err != nil {
			return base, &Error{
				Key:     portKey,
				Value:   e.value,
				Reason:  "not a port",
				Allowed: "0 to 65535",
			}
		}
		base.Port = int32(port)
	}
	l.entries[key] = entry{value: base.String(), origin: "derived from " + origin, rank: last.rank}
	l.warnf("%s: deprecated, but applied; write %s=%s", origin, last.spell(key), base)
	return base, nil
}
