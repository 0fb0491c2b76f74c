package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
)

// properties are a client's settings, under the names of Java's client or librdkafka.
type properties map[string]string

var librdkafkaKeys = map[string]string{
	keystoreFile: "ssl.certificate.location", chainInline: "ssl.certificate.pem",
	keyFile: "ssl.key.location", keyInline: "ssl.key.pem",
	trustFile: "ssl.ca.location", trustInline: "ssl.ca.pem",
}

func (p properties) Key(key string) string {
	if other, ok := librdkafkaKeys[key]; ok && p[key] == "" {
		return other
	}
	return key
}

func (p properties) String(key string) string { return p[p.Key(key)] }

func (p properties) Invalid(key, reason string) error {
	value := p.String(key)
	if strings.HasSuffix(key, ".location") && !strings.Contains(value, "PRIVATE KEY") {
		return fmt.Errorf("%s=%s: %s", p.Key(key), value, reason)
	}
	return fmt.Errorf("%s: %s", p.Key(key), reason)
}

// Client returns the configuration for a client with the given ssl.* properties. The caller sets
// ServerName or uses ForHost. An empty ssl.endpoint.identification.algorithm turns off the check of
// the server's name, but not that of its chain.
func Client(props map[string]string) (*tls.Config, error) {
	c, _, err := ClientWithWarnings(props)
	return c, err
}

// ClientWithWarnings is like Client, and also returns what it has skipped or ignored.
func ClientWithWarnings(props map[string]string) (*tls.Config, []string, error) {
	snap, err := settingsOf(properties(props)).read()
	if err != nil {
		return nil, nil, err
	}
	m, err := snap.decode()
	if err != nil {
		return nil, nil, err
	}
	m.config.RootCAs = poolOf(m.trusted)
	if algorithm, ok := props["ssl.endpoint.identification.algorithm"]; ok {
		algorithm = strings.Trim(algorithm, ` "`)
		if algorithm == "" || algorithm == "none" {
			verifyServer(m.config, func(x509.Certificate) error { return nil })
		}
	}
	return m.config, m.warnings, nil
}

// ForHost returns a copy of a client's configuration for connections to host. Like Java, it accepts
// the common name of a certificate without DNS names, but only from a configured truststore.
func ForHost(c *tls.Config, host string) *tls.Config {
	c = c.Clone()
	c.ServerName = host
	if !c.InsecureSkipVerify && c.RootCAs != nil {
		verifyServer(c, func(leaf x509.Certificate) error {
			if len(leaf.DNSNames) == 0 {
				leaf.DNSNames = []string{leaf.Subject.CommonName}
			}
			return leaf.VerifyHostname(host)
		})
	}
	return c
}

// verifyServer replaces the standard verification with one that leaves the name to checkName.
func verifyServer(c *tls.Config, checkName func(leaf x509.Certificate) error) {
	next := c.VerifyConnection
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(state tls.ConnectionState) error {
		chain := state.PeerCertificates
		_, err := chain[0].Verify(x509.VerifyOptions{
			Roots: c.RootCAs, Intermediates: poolOf(chain[1:]),
		})
		if err == nil {
			err = checkName(*chain[0])
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		if next != nil {
			return next(state)
		}
		return nil
	}
}
