package login

import (
	"crypto/tls"

	"oncelog/config"
	"oncelog/security/sasl"
)

func httpListener(cfg *config.Broker) config.Listener {
	if cfg.String("http.listener") == "" {
		return config.Listener{}
	}
	return config.Listener{Protocol: cfg.String("http.security.protocol")}
}

// HTTP returns the TLS configuration and the users of the HTTP port. Each is nil if it is off.
func (ls *Listeners) HTTP() (c *tls.Config, users *sasl.Passwords) {
	l := httpListener(ls.opts.Config)
	if l.UsesTLS() {
		c = ls.tls[config.HTTPListener].Config()
	}
	if l.UsesSASL() {
		users = sasl.NewPasswords(ls.credentials, ls.sasl...)
	}
	return c, users
}
