package tlsconfig

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

type party struct {
	name string
	key  *ecdsa.PrivateKey
}

func newParty(name string) party {
	return party{name, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
}

func (p party) certify(subject party, validFor time.Duration) []byte {
	template := func(name string) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber: big.NewInt(0x7172), Subject: pkix.Name{CommonName: name},
			NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(validFor),
			BasicConstraintsValid: true, IsCA: true,
		}
	}
	return must(x509.CreateCertificate(rand.Reader, template(subject.name), template(p.name),
		subject.key.Public(), p.key))
}

func TestKeyIsServedWithItsOwnChain(t *testing.T) {
	root := newParty("root")
	middle := newParty("middle")
	leaf := newParty("leaf")
	want := [][]byte{middle.certify(leaf, time.Hour), root.certify(middle, time.Hour)}
	der := must(x509.MarshalPKCS8PrivateKey(leaf.key))
	certificate := func(der []byte) keystore.Certificate {
		return keystore.Certificate{Type: "X.509", Content: der}
	}
	for name, leftOver := range map[string][]byte{
		"expired issuer":    root.certify(middle, -time.Hour),
		"self-signed first": leaf.certify(leaf, time.Hour),
	} {
		jks := keystore.New()
		jks.SetTrustedCertificateEntry("earlier",
			keystore.TrustedCertificateEntry{Certificate: certificate(leftOver)})
		jks.SetPrivateKeyEntry("later", keystore.PrivateKeyEntry{
			PrivateKey:       der,
			CertificateChain: []keystore.Certificate{certificate(want[0]), certificate(want[1])},
		}, []byte("secret"))
		var file bytes.Buffer
		jks.Store(&file, []byte("secret"))
		id, err := parseIdentity(file.Bytes(), "secret")
		if err != nil || !slices.EqualFunc(id.Certificate.Certificate, want, bytes.Equal) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// A PEM file does not say what belongs together.
	s := store{keys: []entry{{Signer: leaf.key}}}
	for _, der := range [][]byte{root.certify(middle, -time.Hour), want[1], want[0]} {
		s.addCertificate(der)
	}
	if got := must(s.chains())[0].Certificate; !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("the chain has %d certificates, or the expired one", len(got))
	}
}

func TestUnusableAuthorityIsSkippedWithItsReason(t *testing.T) {
	ca := newParty("an-authority")
	usual := ca.certify(ca, time.Hour)
	negative := bytes.Replace(usual, []byte{2, 2, 0x71, 0x72}, []byte{2, 2, 0xf1, 0x72}, 1)
	underscore := bytes.ReplaceAll(usual, []byte("an-authority"), []byte("an_authority"))
	start := func(trusted ...[]byte) (s *Server, log string, err error) {
		var text []byte
		for _, der := range trusted {
			text = appendPEM(text, der)
		}
		var out strings.Builder
		s, err = NewServer(view(keyInline+"="+fixture("ec.key"), chainInline+"="+fixture("ec.pem"),
			trustInline+"="+string(text)), slog.New(slog.NewTextHandler(&out, nil)))
		return s, out.String(), err
	}
	s, log, err := start(underscore, negative)
	if err != nil || len(s.current.Load().trusted) != 1 ||
		!strings.Contains(log, "is skipped: certificate 1: x509: invalid RDNSequence") {
		t.Errorf("%v: %s", err, log)
	}
	_, _, err = start(underscore)
	wantError(t, err, "no certificate, after skipping certificate 1")
	_, _, err = start(usual, usual[:100])
	wantError(t, err, "certificate 2")
}
