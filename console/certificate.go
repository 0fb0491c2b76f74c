package console

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
)

// certificateRule is set by a connection's handshake. Its zero value is also its context key.
type certificateRule struct{ optional bool }

func withCertificateRule(ctx context.Context, _ net.Conn) context.Context {
	return context.WithValue(ctx, certificateRule{}, new(certificateRule))
}

func certificateRuleOf(ctx context.Context) *certificateRule {
	return ctx.Value(certificateRule{}).(*certificateRule)
}

// deferCertificateRule returns a configuration that accepts a handshake without a client
// certificate, because probes have none; lacksCertificate checks each request instead. A wrong
// certificate still fails the handshake.
func deferCertificateRule(base *tls.Config) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config := base
		if base.GetConfigForClient != nil {
			current, err := base.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			config = cmp.Or(current, base)
		}
		if config.ClientAuth == tls.RequireAndVerifyClientCert {
			config = config.Clone()
			config.ClientAuth = tls.VerifyClientCertIfGiven
		} else {
			certificateRuleOf(hello.Context()).optional = true
		}
		return config, nil
	}}
}

func lacksCertificate(r *http.Request) bool {
	return r.TLS != nil && len(r.TLS.VerifiedChains) == 0 &&
		!certificateRuleOf(r.Context()).optional
}
