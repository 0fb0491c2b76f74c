package login

import (
	"context"
	"crypto/tls"
	"net/netip"
	"slices"

	"oncelog/config"
	"oncelog/network"
	"oncelog/security/sasl"
)

func httpListener(cfg *config.Broker) config.Listener {
	if cfg.String("http.listener") == "" {
		return config.Listener{}
	}
	return config.Listener{Protocol: cfg.String("http.security.protocol")}
}

// secureHTTP loads the stores of the HTTP port, and the users that only it has.
func (ls *Listeners) secureHTTP() (err error) {
	const key = "sasl.enabled.mechanisms"
	l := httpListener(ls.opts.Config)
	if l.UsesTLS() {
		ls.http.Store(ls.opts.Config.ForListener(config.HTTPListener))
		_, err = ls.openTLS(config.HTTPListener)
	}
	if err == nil && l.UsesSASL() &&
		static(ls.opts.Config).ForListener(config.HTTPListener).Key(key) != key {
		_, err = ls.openSASL(config.HTTPListener)
	}
	return err
}

// HTTP holds the checks of the HTTP port, as package console takes them. Each is nil if it is off.
type HTTP struct {
	TLS          *tls.Config
	Authenticate func(ctx context.Context, user, password string) (bool, error)
	Authorize    func(user string, state *tls.ConnectionState, source netip.Addr) bool
	Identify     func(user string, state *tls.ConnectionState) (principal string)

	// AuthorizeAlter is like Authorize, for the routes that change the broker. The server sets it.
	AuthorizeAlter func(user string, state *tls.ConnectionState, source netip.Addr) bool
	// Audit logs a change that a user has made in the console. The server sets it.
	Audit func(principal string, source netip.Addr, details ...any)

	// PagesOnly means that only the console's pages need a login, because a Kafka listener requires
	// one and the port has no protocol of its own. Authenticate is nil if no user has a password.
	PagesOnly bool
}

// HTTP returns the checks of the HTTP port. If the port requires a password or a certificate,
// allows decides on each request.
func (ls *Listeners) HTTP(allows func(*network.Session) bool) (h HTTP) {
	l := httpListener(ls.opts.Config)
	server := ls.tls[config.HTTPListener]
	if l.UsesTLS() {
		h.TLS = server.Config()
	}
	h.PagesOnly = !ls.opts.Config.IsSet("http.security.protocol") && ls.requiresIdentity()
	switch {
	case l.UsesSASL(), h.PagesOnly && slices.ContainsFunc(ls.sasl, hasPasswords):
		passwords := sasl.NewPasswords(ls.users, ls.sasl...)
		h.Authenticate = func(ctx context.Context, user, password string) (bool, error) {
			proved, err := passwords.Check(ctx, user, password)
			_, valid := ls.users.identify(sasl.Identity{User: user})
			return proved && (valid == nil || valid()), err
		}
		h.Identify = func(user string, _ *tls.ConnectionState) string {
			principal, _ := ls.users.identify(sasl.Identity{User: user})
			return principal
		}
		h.Authorize = func(user string, _ *tls.ConnectionState, source netip.Addr) bool {
			return allows(&network.Session{Principal: h.Identify(user, nil), IP: source})
		}
	case l.UsesTLS():
		h.Identify = func(_ string, state *tls.ConnectionState) string {
			principal, err := server.Principal(*state)
			if err != nil || len(state.VerifiedChains) == 0 {
				return ""
			}
			return principal
		}
		h.Authorize = func(_ string, state *tls.ConnectionState, source netip.Addr) bool {
			if ls.http.Load().String("ssl.client.auth") == "none" &&
				len(state.VerifiedChains) == 0 {
				return true
			}
			principal, err := server.Principal(*state)
			return err == nil && allows(&network.Session{Principal: principal, IP: source})
		}
	}
	return h
}

// requiresIdentity reports whether a Kafka listener uses a login or a client certificate.
func (ls *Listeners) requiresIdentity() bool {
	cfg := ls.opts.Config
	return slices.ContainsFunc(slices.Concat(cfg.Listeners(), cfg.ControllerListeners()),
		func(l config.Listener) bool {
			return l.UsesSASL() ||
				l.UsesTLS() && cfg.ForListener(l.Name).String("ssl.client.auth") != "none"
		})
}

func hasPasswords(s *sasl.Server) bool {
	return slices.ContainsFunc(s.Mechanisms(), func(m string) bool { return m != "OAUTHBEARER" })
}
