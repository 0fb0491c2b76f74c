package config

import (
	"net"
	"slices"
	"strings"

	"oncelog/internal/spelling"
)

const (
	allowEveryoneKey = "allow.everyone.if.no.acl.found"
	clientAuthKey    = "ssl.client.auth"
	mechanismsKey    = "sasl.enabled.mechanisms"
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
		user = strings.TrimSpace(user)
		if user != "" {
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
// TLS, SASL or ACLs does so only where that feature is on, and a clustered key only in a cluster.
func (b *Broker) hasEffect(key string) bool {
	d := brokerKeys().find(baseKey(key))
	var reaches func(Listener) bool
	switch name := d.Name; {
	case d.Use != Used:
		return key == providersKey // The providers resolve placeholders in static settings.
	case d.clustered:
		return key == name && b.SeeksCluster()
	case d.authorizer:
		return key == name && b.AuthorizerEnabled()
	case strings.HasPrefix(name, "ssl."):
		reaches = Listener.UsesTLS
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

// conditional reports whether the key's effect depends on security or clustering being on.
func (d *Def) conditional() bool {
	family, _, _ := strings.Cut(d.Name, ".")
	return d.authorizer || d.clustered ||
		slices.Contains([]string{"ssl", "sasl", "java", "delegation"}, family)
}

func (l Listener) secure() bool { return l.Protocol != plaintext }

// checkSecurity rejects security settings that cannot be honored. Stores and SASL mechanisms are
// checked by the packages that load them.
func (b *Broker) checkSecurity() error {
	const key = "security.inter.broker.protocol"
	speaks := func(l Listener) bool { return l.Protocol == b.String(key) }
	if b.String(key) != plaintext && !slices.ContainsFunc(b.Listeners(), speaks) {
		return b.Invalid(key, "no listener has this protocol")
	}
	return b.CheckPlugins()
}

// CheckPlugins returns an *Error if a listener's security depends on Java code.
func (b *Broker) CheckPlugins() error {
	for _, l := range b.endpoints() {
		if !l.secure() && !b.AuthorizerEnabled() {
			continue
		}
		v := b.ForListener(l.Name)
		for _, p := range plugins {
			value := strings.TrimSpace(v.String(p[0]))
			if value != "" && !slices.Contains(p[1:], value) &&
				(l.UsesTLS() || !strings.HasPrefix(p[0], "ssl.")) {
				return v.Invalid(p[0], "Java classes cannot be loaded, and listener "+l.Name+
					" depends on this one")
			}
		}
	}
	return nil
}

// plugins lists the keys that choose Java code, each followed by the choices that are built in.
var plugins = [][]string{
	{
		"principal.builder.class",
		"org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
	},
	{"ssl.engine.factory.class", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"},
	{"ssl.trustmanager.algorithm", "PKIX", "SunPKIX", "SunX509", "X509"},
}

// warnLenient warns about settings that restrict access less than they appear to.
func (l *loader) warnLenient(b *Broker) {
	address := b.String("http.listener")
	host, _, _ := net.SplitHostPort(address)
	http := Listener{Protocol: b.String("http.security.protocol")}
	if (b.AuthorizerEnabled() || slices.ContainsFunc(b.Listeners(), Listener.secure)) &&
		address != "" && host != "localhost" && !net.ParseIP(host).IsLoopback() &&
		!http.UsesSASL() &&
		(!http.UsesTLS() || b.ForListener(HTTPListener).String(clientAuthKey) != "required") {
		l.warnf("http.listener=%s needs no login and reveals the names of topics and groups: "+
			"set http.security.protocol, or use a loopback address", address)
	}
	const tokenKey = "delegation.token.secret.key"
	if b.String(tokenKey) != "" && b.hasEffect(tokenKey) &&
		(!b.AuthorizerEnabled() || b.Bool(allowEveryoneKey)) {
		l.warnf("%s: any user can create a delegation token for any other: use an authorizer "+
			"with %s=false", l.entries[tokenKey].origin, allowEveryoneKey)
	}
	for _, user := range b.SuperUsers() {
		if b.AuthorizerEnabled() &&
			(!strings.HasPrefix(user, "User:") || strings.Count(user, "User:") > 1) {
			l.warnf("%s: super user %q matches nobody: write User:a;User:b",
				l.entries["super.users"].origin, user)
		}
	}
	for _, listener := range b.Listeners() {
		if listener.Protocol == "SASL_SSL" && b.String(clientAuthKey) == "required" &&
			l.entries[clientAuthKey].origin != bitnamiDefault &&
			!l.given(prefixOf(listener.Name)+clientAuthKey) {
			l.warnf("%s: listener %s requires no certificate, since SASL_SSL needs %s",
				l.entries[clientAuthKey].origin, listener.Name,
				prefixOf(listener.Name)+clientAuthKey)
		}
	}
}

// checkGuardSpelling fails for a misspelled key that decides which certificates a listener admits.
func (l *loader) checkGuardSpelling(b *Broker) error {
	var guards []string
	for _, listener := range b.endpoints() {
		for _, key := range []string{clientAuthKey, "ssl.truststore.location"} {
			if listener.UsesTLS() && !b.ForListener(listener.Name).IsSet(key) {
				guards = append(guards, key, prefixOf(listener.Name)+key)
			}
		}
	}
	protocols, _ := b.protocols()
	for _, key := range b.Extra() {
		rest, prefixed := strings.CutPrefix(key, listenerPrefix)
		name, _, _ := strings.Cut(strings.ToUpper(rest), ".")
		if isDefined(key) && (!prefixed || protocols[name] != "" || name == HTTPListener) {
			continue
		}
		meant := spelling.Nearest(strings.TrimSuffix(key, "entication"), guards)
		if meant != "" && (!isDefined(key) || baseKey(key) == baseKey(meant)) {
			return &Error{
				Key: key, Value: hidden, Suggestion: l.entries[key].spell(meant),
				Reason: "unknown setting or listener, and without it unauthenticated clients " +
					"could connect",
			}
		}
	}
	return nil
}
