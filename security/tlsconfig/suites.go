package tlsconfig

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

const (
	protocolsKey = "ssl.enabled.protocols"
	suitesKey    = "ssl.cipher.suites"
)

func (s settings) list(key string) []string {
	return strings.Fields(strings.ReplaceAll(s.values[key], ",", " "))
}

// restrict applies the enabled protocols and cipher suites. It never enables an unlisted one.
func (m *material) restrict(s settings) error {
	protocols := s.list(protocolsKey)
	tls12 := len(protocols) == 0
	tls13 := len(protocols) == 0
	for _, name := range protocols {
		switch strings.ToLower(name) {
		case "tlsv1.2":
			tls12 = true
		case "tlsv1.3":
			tls13 = true
		default:
			m.warnf("%s: %q is not supported and stays off", s.Key(protocolsKey), name)
		}
	}
	if !tls12 && !tls13 {
		return s.Invalid(protocolsKey, "it has neither TLSv1.2 nor TLSv1.3")
	}
	if s.values[suitesKey] != "" {
		for12, for13 := m.suites(s)
		// Package tls chooses the TLS 1.3 suite itself, and prefers the one that RFC 8446 requires.
		const needs = "TLS 1.3 needs TLS_AES_128_GCM_SHA256"
		usable := slices.Contains(for13, tls.TLS_AES_128_GCM_SHA256)
		if tls13 && !usable && len(for13) > 0 {
			m.warnf("%s: only TLS 1.2 is on, since %s", s.Key(suitesKey), needs)
		}
		tls12 = tls12 && len(for12) > 0
		tls13 = tls13 && usable
		if !tls12 && !tls13 {
			return s.Invalid(suitesKey, "no supported suite fits the enabled protocols; "+needs)
		}
		m.config.CipherSuites = for12
		m.config.VerifyConnection = func(c tls.ConnectionState) error {
			if c.Version == tls.VersionTLS13 && !slices.Contains(for13, c.CipherSuite) {
				return fmt.Errorf("%s is not in %s", tls.CipherSuiteName(c.CipherSuite), suitesKey)
			}
			return nil
		}
	}
	m.config.MinVersion = tls.VersionTLS12
	m.config.MaxVersion = tls.VersionTLS13
	if !tls12 {
		m.config.MinVersion = tls.VersionTLS13
	}
	if !tls13 {
		m.config.MaxVersion = tls.VersionTLS12
	}
	return nil
}

// suites returns the listed suites by protocol. RC4 and 3DES stay off, as in Java.
func (m *material) suites(s settings) (for12, for13 []uint16) {
	known := slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites())
	for _, name := range s.list(suitesKey) {
		switch i := slices.IndexFunc(known, func(c *tls.CipherSuite) bool {
			return c.Name == name
		}); {
		case i < 0 || strings.Contains(name, "RC4") || strings.Contains(name, "3DES"):
			m.warnf("%s: %q is not supported and stays off", s.Key(suitesKey), name)
		case slices.Contains(known[i].SupportedVersions, tls.VersionTLS13):
			for13 = append(for13, known[i].ID)
		default:
			for12 = append(for12, known[i].ID)
		}
	}
	return for12, for13
}

func (m *material) warnf(format string, args ...any) {
	m.warnings = append(m.warnings, fmt.Sprintf(format, args...))
}
