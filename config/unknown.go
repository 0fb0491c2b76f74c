package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"oncelog/internal/spelling"
)

// ignoredKeys matches keys that are safe to ignore: those for ZooKeeper, for Confluent's server,
// for images that assemble TLS settings, and for features that Kafka removed.
var ignoredKeys = regexp.MustCompile(`^((zookeeper|confluent)\..*|` +
	`ssl\.\w+\.(filename|credentials)|` +
	`inter\.broker\.protocol\.version|log\.message\.(format\.version|downconversion\.enable)|` +
	`reserved\.broker\.max\.id|broker\.id\.generation\.enable|offsets\.commit\.required\.acks|` +
	`controlled\.shutdown\..*|leader\.imbalance\.per\.broker\.percentage|` +
	`auto\.include\.jmx\.reporter)$`)

// successors maps removed keys and client keys to the broker key to suggest instead.
var successors = map[string]string{
	"log.message.timestamp.difference.max.ms": "log.message.timestamp.after.max.ms",
	"delegation.token.master.key":             "delegation.token.secret.key",
	"control.plane.listener.name":             "controller.listener.names",
	"max.request.size":                        "message.max.bytes",
	"security.protocol":                       "listener.security.protocol.map",
}

// isDefined reports whether key is recognized at startup.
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
	for _, key := range []string{
		strings.ToLower(bare), keyOf(name), keyOf(strings.ReplaceAll(name, "-", "_")),
	} {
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
	suggestion := successors[key]
	if d := topicKeys().find(key); d != nil {
		suggestion = d.Broker
	}
	if suggestion == "" {
		suggestion = spelling.Nearest(keyOf(key), slices.Collect(maps.Keys(brokerKeys().index)))
		if requiresSecurity(suggestion, e.value) && !l.given(suggestion) {
			return &Error{
				Key:        key,
				Value:      e.value,
				Suggestion: e.spell(suggestion),
				Reason:     "unknown setting, and without it the broker would be open to all",
			}
		}
	}
	hint := e.origin
	if suggestion != "" {
		hint += ": did you mean " + e.spell(suggestion) + "?"
	}
	if l.report.Hints == nil {
		l.report.Hints = map[string]string{}
	}
	l.report.Unknown = append(l.report.Unknown, key)
	l.report.Hints[key] = printable(hint)
	return nil
}

// requiresSecurity reports whether a setting requests authentication, encryption or authorization.
func requiresSecurity(key, value string) bool {
	secure := func(s string) bool {
		return strings.Contains(s, "SSL") || strings.Contains(s, "SASL")
	}
	value = strings.ToUpper(value)
	switch key {
	case "authorizer.class.name":
		return value != ""
	case "listeners", "advertised.listeners", "http.security.protocol":
		return secure(value)
	case "listener.security.protocol.map":
		return slices.ContainsFunc(splitList(value, true), func(pair string) bool {
			name, protocol, _ := strings.Cut(pair, ":")
			return name != protocol && secure(protocol)
		})
	}
	return false
}

// warnUnenforced warns about policy and security settings that are not enforced.
func (l *loader) warnUnenforced(b *Broker) {
	for _, key := range []string{
		"create.topic.policy.class.name", "alter.config.policy.class.name",
		"client.quota.callback.class",
	} {
		if b.String(key) != "" {
			l.warnf("%s: %s is not enforced, since Java classes cannot be loaded",
				l.entries[key].origin, key)
		}
	}
	if slices.ContainsFunc(b.Listeners(), Listener.secure) {
		return
	}
	var unenforced []string
	for _, key := range []string{
		"sasl.enabled.mechanisms", "sasl.jaas.config", "ssl.client.auth", "super.users",
	} {
		if l.given(key) {
			unenforced = append(unenforced, l.entries[key].spell(key))
		}
	}
	for name, value := range l.env {
		if value != "" && envUsers.MatchString(name) {
			unenforced = append(unenforced, name)
		}
	}
	slices.Sort(unenforced)
	if len(unenforced) > 0 {
		l.warnf("%s: nobody is authenticated, since all listeners are PLAINTEXT",
			strings.Join(unenforced, ", "))
	}
}
