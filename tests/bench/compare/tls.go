package main

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"oncelog/security/tlsconfig"
)

// tlsSetting turns a broker's only client listener into a TLS listener. The listener keeps its
// name, so the broker's command needs no change.
const tlsSetting = "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"

func usesTLS(l load) bool { return slices.Contains(l.settings, tlsSetting) }

// newCertificate writes a key and its certificate to dir. It returns the settings that make a
// broker use them, and the configuration of its clients. Both keep their default ciphers.
func newCertificate(dir string) (settings []string, client *tls.Config, err error) {
	const validity = 7 * 24 * time.Hour
	authority, err := tlsconfig.NewAuthority("compare", validity)
	if err != nil {
		return nil, nil, err
	}
	id, err := authority.Issue(pkix.Name{CommonName: "broker"}, []string{"127.0.0.1"}, validity)
	if err != nil {
		return nil, nil, err
	}
	keys := filepath.Join(dir, "keystore.pem")
	trusted := filepath.Join(dir, "truststore.pem")
	err = errors.Join(os.WriteFile(keys, append(id.KeyPEM(), id.CertPEM()...), 0o600),
		os.WriteFile(trusted, authority.CertPEM(), 0o600))
	return []string{
		"inter.broker.listener.name=PLAINTEXT",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keys,
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + trusted,
	}, &tls.Config{RootCAs: authority.Pool(), ServerName: "127.0.0.1"}, err
}

// tlsLoads returns the base loads of produce and consume, over TLS.
func tlsLoads() []load {
	settings := []string{tlsSetting}
	goals := []goal{{figure: cpuCost, max: .4}}
	return []load{
		{
			name: "tls/produce", about: "produce/1KiB over TLS",
			settings: settings, run: produceLoads()[0].run, goals: goals,
		}, {
			name: "tls/consume", about: "consume/1KiB over TLS",
			settings: settings, run: consumeLoads()[0].run, goals: goals,
		},
	}
}
