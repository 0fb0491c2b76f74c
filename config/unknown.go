package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"oncelog/internal/spelling"
)

// ignoredKeys matches keys that need no attention: those of ZooKeeper, of Confluent's server, of
// images that assemble TLS settings, and those that Kafka removed together with their purpose.
var ignoredKeys = regexp.MustCompile(`^((zookeeper|confluent)\..*|ssl\.\w+\.(filename|credentials)|` +
	`inter\.broker\.protocol\.version|log\.message\.(format\.version|downconversion\.enable)|` +
	`reserved\.broker\.max\.id|broker\.id\.generation\.enable|offsets\.commit\.required\.acks|` +
	`controlled\.shutdown\..*|leader\.imbalance\.per\.broker\.percentage|auto\.include\.jmx\.reporter|` +
	`super\.users|allow\.everyone\.if\.no\.acl\.found)$`)

// successors are today's keys for some that Kafka removed or that belong to clients.
var successors = map[string]string{
	"log.message.timestamp.difference.max.ms": "log.message.timestamp.after.max.ms",
	"delegation.token.master.key":             "delegation.token.secret.key",
	"control.plane.listener.name":             "controller.listener.names",
	"max.request.size":                        "message.max.bytes",
	"security.protocol":                       "listener.security.protocol.map",
}

// isDefined reports whether key means something at the start of a broker.
func isDefined(key string) bool {
	return brokerKeys().find(baseKey(key)) != nil || slices.Contains(removedAddressKeys, key) ||
		strings.HasPrefix(key, providersKey+".")
}

// canonicalKey returns the defined key that differs from written only in quotes, letter case,
// separators or the prefix of a variable. Without one it returns written.
func canonicalKey(written string) string {
	if isDefined(written) {
		return written
	}
	bare, _ := unquote(written)
	name := strings.ToUpper(bare)
	for _, key := range []string{lower(bare), keyOf(name), keyOf(strings.ReplaceAll(name, "-", "_"))} {
		if isDefined(key) {
			return key
		}
	}
	return written
}

// reportUndefined reports a key that no table has. It fails if the key is a misspelling of one that
// would restrict access.
func (l *loader) reportUndefined(key string, e entry) error {
	if isDefined(key) {
		return nil
	}
	if ignoredKeys.MatchString(key) {
		l.report.WithoutEffect = append(l.report.WithoutEffect, key)
		return nil
	}
	meant := successors[key]
	if d := topicKeys().find(key); d != nil {
		meant = d.Broker
	}
	if meant == "" {
		meant = spelling.Nearest(keyOf(key), slices.Collect(maps.Keys(brokerKeys().index)))
		if closesDoor(meant, e.value) && !l.given(meant) {
			return &Error{Key: key, Value: e.value, Suggestion: e.spell(meant),
				Reason: "unknown setting, and without it the broker would be open to all"}
		}
	}
	hint := e.origin
	if meant != "" {
		hint += ": did you mean " + e.spell(meant) + "?"
	}
	if l.report.Hints == nil {
		l.report.Hints = map[string]string{}
	}
	l.report.Unknown, l.report.Hints[key] = append(l.report.Unknown, key), printable(hint)
	return nil
}

// closesDoor reports whether the setting asks for authentication, encryption or authorization.
func closesDoor(key, value string) bool {
	secure := func(s string) bool { return strings.Contains(s, "SSL") || strings.Contains(s, "SASL") }
	value = strings.ToUpper(value)
	switch key {
	case "authorizer.class.name":
		return value != ""
	case "listeners", "advertised.listeners":
		return secure(value)
	case "listener.security.protocol.map":
		return slices.ContainsFunc(splitList(value, true), func(pair string) bool {
			name, protocol, _ := strings.Cut(pair, ":")
			return name != protocol && secure(protocol)
		})
	}
	return false
}

// reportIdleGuards warns of settings that look like protection and give none.
func (l *loader) reportIdleGuards(b *Broker) {
	for _, key := range []string{"create.topic.policy.class.name", "alter.config.policy.class.name"} {
		if b.String(key) != "" {
			l.warnf("%s: %s is not enforced, since Java classes cannot be loaded", l.entries[key].origin, key)
		}
	}
	if slices.ContainsFunc(b.Listeners(), func(l Listener) bool { return l.Protocol != plaintext }) {
		return
	}
	var idle []string
	for _, key := range []string{"sasl.enabled.mechanisms", "sasl.jaas.config", "ssl.client.auth", "super.users"} {
		if l.given(key) {
			idle = append(idle, l.entries[key].spell(key))
		}
	}
	for name, value := range l.env {
		if value != "" && envUsers.MatchString(name) {
			idle = append(idle, name)
		}
	}
	if slices.Sort(idle); len(idle) > 0 {
		l.warnf("%s: nobody is authenticated, since all listeners are PLAINTEXT", strings.Join(idle, ", "))
	}
}
