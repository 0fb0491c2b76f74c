package config

import (
	"regexp"
	"slices"
	"strings"
)

const (
	allowEveryoneKey = "allow.everyone.if.no.acl.found"
	jaasFileKey      = "java.security.auth.login.config"
)

// UsesTLS reports whether the listener's protocol is SSL or SASL_SSL.
func (l Listener) UsesTLS() bool { return strings.HasSuffix(l.Protocol, "SSL") }

// UsesSASL reports whether the listener's protocol is SASL_PLAINTEXT or SASL_SSL.
func (l Listener) UsesSASL() bool { return strings.HasPrefix(l.Protocol, "SASL") }

// AuthorizerEnabled reports whether requests are checked against ACLs.
func (b *Broker) AuthorizerEnabled() bool { return b.String("authorizer.class.name") != "" }

// SuperUsers returns the principals in super.users.
func (b *Broker) SuperUsers() []string {
	var users []string
	for user := range strings.SplitSeq(b.String("super.users"), ";") {
		if user = strings.TrimSpace(user); user != "" {
			users = append(users, user)
		}
	}
	return users
}

// endpoints returns all listeners, and the HTTP port without its address.
func (b *Broker) endpoints() []Listener {
	all := slices.Concat(b.listeners.clients, b.listeners.controllers)
	if b.String("http.listener") != "" {
		all = append(all, Listener{
			Name: HTTPListener, Protocol: b.String("http.security.protocol"),
		})
	}
	return all
}

func (b *Broker) protocolOf(listener string) string {
	for _, l := range b.endpoints() {
		if l.Name == listener {
			return l.Protocol
		}
	}
	return ""
}

// hasEffect reports whether a defined key, with or without a prefix, affects this broker. A key for
// TLS, SASL or ACLs does so only where that feature is on.
func (b *Broker) hasEffect(key string) bool {
	d := brokerKeys().find(baseKey(key))
	var reaches func(Listener) bool
	switch name := d.Name; {
	case d.Use != Used:
		return key == providersKey // for static settings
	case d.authorizer:
		return key == name && b.AuthorizerEnabled()
	case strings.HasPrefix(name, "ssl."):
		reaches = Listener.UsesTLS
		if strings.Contains(key, ".oauthbearer.") {
			reaches = Listener.UsesSASL
		}
	case strings.HasPrefix(name, "sasl."), name == "connections.max.reauth.ms", name == jaasFileKey:
		reaches = Listener.UsesSASL
	case strings.HasPrefix(key, "delegation.token."):
		reaches = Listener.secure
	case name == "max.connections", name == "max.connection.creation.rate":
		reaches = func(Listener) bool { return true }
	default:
		return key == name
	}
	return slices.ContainsFunc(b.endpoints(), func(l Listener) bool {
		return reaches(l) && (key == d.Name || strings.HasPrefix(key, prefixOf(l.Name)))
	})
}

// conditional reports whether the key's effect depends on a security feature being on.
func (d *Def) conditional() bool {
	family, _, _ := strings.Cut(d.Name, ".")
	return d.authorizer || slices.Contains([]string{"ssl", "sasl", "java", "delegation"}, family)
}

func (l Listener) secure() bool { return l.Protocol != plaintext }

// jaasOption matches the JVM option that names a JAAS file. Java allows a second "=" and a URL.
var jaasOption = regexp.MustCompile(
	`-Djava\.security\.auth\.login\.config==?["']?(?:file:(?://)?)?([^\s"']+)`)

// readJVMOptions takes the JAAS file from the variables that carry options to Kafka's JVM.
func (l *loader) readJVMOptions() {
	for _, name := range []string{"JAVA_TOOL_OPTIONS", "EXTRA_ARGS", "KAFKA_OPTS"} {
		for _, m := range jaasOption.FindAllStringSubmatch(l.env[name], -1) {
			l.entries[jaasFileKey] = entry{value: m[1], origin: name, rank: fromEnv}
		}
	}
}
