package tlsconfig

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"
)

var (
	errFormat        = errors.New("not PEM, DER, PKCS12 or JKS, or incomplete")
	errStorePassword = errors.New("the store's password is wrong or missing")
	errKeyPassword   = errors.New("the key is encrypted, and ssl.key.password is wrong or missing")
	errKeyType       = errors.New("the key is damaged, or not RSA, Ed25519 or EC on a NIST curve")
)

type passwords struct{ store, key string }

// store collects the contents of the files and settings that make up a keystore or a truststore.
type store struct {
	trust bool // collect only the certificates that Java would trust
	keys  []crypto.Signer
	certs []*x509.Certificate
}

// decode adds the contents of data.
func (s *store) decode(data []byte, p passwords) (err error) {
	defer func() {
		if recover() != nil { // the libraries pass unchecked lengths to block ciphers
			err = errFormat
		}
	}()
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		return errors.New("it is empty")
	case bytes.HasPrefix(data, []byte("\xfe\xed\xfe\xed")):
		return s.decodeJKS(data, p)
	case bytes.HasPrefix(data, []byte("\xce\xce\xce\xce")):
		return errors.New("JCEKS is not supported: convert it with keytool -importkeystore")
	case len(data) > 1 && data[0] == 0x30 && data[1] >= 0x80: // a long ASN.1 sequence
		if s.addCertificate(data) == nil || s.addKey(parseKey(data)) == nil {
			return nil
		}
		return s.decodePKCS12(data, p.store)
	}
	text := plainText(data)
	if pemBegin.MatchString(text) {
		return s.decodePEM(text, p.key)
	}
	if inner, err := decodeBase64(text); err == nil { // as in a Kubernetes secret
		return s.decode(inner, p)
	}
	if s.addKey(parseKey(data)) == nil {
		return nil
	}
	return errFormat
}

func (s *store) addCertificate(der []byte) error {
	c, err := x509.ParseCertificate(der)
	switch {
	case err == nil:
		s.certs = append(s.certs, c)
	case s.trust && strings.Contains(err.Error(), "negative serial"):
		// Older bundles of public authorities have such a certificate. It stays untrusted.
	default:
		return fmt.Errorf("certificate %d: %w", len(s.certs)+1, err)
	}
	return nil
}

// addKey adds the result of a key parser.
func (s *store) addKey(key any, err error) error {
	if err != nil {
		return err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return errKeyType
	}
	s.keys = append(s.keys, signer)
	return nil
}

func (s *store) decodeJKS(data []byte, p passwords) error {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	switch err := jks.Load(bytes.NewReader(data), latin1(p.store)); {
	case err == nil:
	case !strings.Contains(err.Error(), "invalid digest"):
		return errors.New("the JKS store is damaged or incomplete")
	case p.store != "": // like Java, skip the integrity check without a password
		return errStorePassword
	}
	for _, alias := range jks.Aliases() {
		chain, _ := jks.GetPrivateKeyEntryCertificateChain(alias)
		if entry, err := jks.GetTrustedCertificateEntry(alias); err == nil {
			chain = append(chain, entry.Certificate)
		} else if s.trust {
			chain = chain[:min(1, len(chain))]
		} else if entry, err := jks.GetPrivateKeyEntry(alias, latin1(p.key)); err != nil {
			return errKeyPassword
		} else if err := s.addKey(parseKey(entry.PrivateKey)); err != nil {
			return err
		}
		for _, c := range chain {
			if err := s.addCertificate(c.Content); err != nil {
				return err
			}
		}
	}
	return nil
}

// latin1 encodes a password for package keystore, which widens each byte to a Java char.
func latin1(password string) []byte {
	var b []byte
	for _, r := range password {
		b = append(b, byte(r))
	}
	return b
}

func (s *store) decodePKCS12(data []byte, password string) error {
	if certs, err := pkcs12.DecodeTrustStore(data, password); err == nil {
		s.certs = append(s.certs, certs...)
		return nil
	}
	key, first, rest, err := pkcs12.DecodeChain(data, password)
	switch {
	case err == nil:
	case errors.Is(err, pkcs12.ErrIncorrectPassword):
		return errStorePassword
	case strings.Contains(err.Error(), "private key missing"):
		return errors.New("the PKCS12 store has neither a key nor certificates that keytool " +
			"marked as trusted: use the PEM file instead")
	case strings.Contains(err.Error(), "exactly one key"):
		return errors.New("the PKCS12 store has several keys: keep one, or use JKS or PEM")
	case strings.Contains(err.Error(), "error reading P12 data"):
		return errFormat
	default:
		return err
	}
	s.certs = append(append(s.certs, first), rest...)
	if err := s.addKey(key, nil); err != nil || !s.trust {
		return err
	}
	return s.keepTrusted(hasTrustedEntry(data, password))
}

// hasTrustedEntry reports whether keytool marked a certificate in a PKCS12 store as trusted.
func hasTrustedEntry(data []byte, password string) bool {
	//lint:ignore SA1019 No other function reveals the attributes in a store that has a key.
	_, err := pkcs12.ToPEM(data, password)
	return err != nil && strings.Contains(err.Error(), "2.16.840.1.113894.746875.1.1")
}

// keepTrusted reduces a PKCS12 keystore that serves as a truststore to the key's certificate and
// the trusted entries, if there are any. The key's issuers are not trusted for being in its chain.
func (s *store) keepTrusted(hasEntries bool) error {
	chain := s.chainOf(s.keys[0])
	if chain == nil {
		return errMismatch
	}
	for _, c := range chain { // an issuer that is also a trusted entry occurs twice
		i := slices.Index(s.certs, c)
		s.certs = slices.Delete(s.certs, i, i+1)
	}
	if !hasEntries {
		s.certs = nil
	} else if len(s.certs) == 0 && len(chain) == 2 {
		s.certs = chain[1:]
	}
	s.certs = append(s.certs, chain[0])
	return nil
}

// ErrNoKey means that a keystore has only certificates.
var ErrNoKey = errors.New("there is no private key")

var errMismatch = errors.New("no certificate matches the private key")

// chains pairs each key with its certificates. The result is not empty.
func (s *store) chains() ([]tls.Certificate, error) {
	if len(s.keys) == 0 {
		return nil, ErrNoKey
	}
	var all []tls.Certificate
	for _, key := range s.keys {
		chain := s.chainOf(key)
		if chain == nil {
			return nil, errMismatch
		}
		c := tls.Certificate{PrivateKey: key, Leaf: chain[0]}
		for _, link := range chain {
			c.Certificate = append(c.Certificate, link.Raw)
		}
		all = append(all, c)
	}
	return all, nil
}

// chainOf returns the certificate of key followed by its issuers, whatever their order in s.
func (s *store) chainOf(key crypto.Signer) []*x509.Certificate {
	public := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	i := slices.IndexFunc(s.certs, func(c *x509.Certificate) bool {
		return public.Equal(c.PublicKey)
	})
	if i < 0 {
		return nil
	}
	chain := []*x509.Certificate{s.certs[i]}
	for {
		last := chain[len(chain)-1]
		i := slices.IndexFunc(s.certs, func(c *x509.Certificate) bool {
			return issuedBy(last, c) && !slices.ContainsFunc(chain, c.Equal)
		})
		if i < 0 {
			return chain
		}
		chain = append(chain, s.certs[i])
	}
}

func issuedBy(c, issuer *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, issuer.RawSubject) &&
		issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// poolOf returns a pool of certs. Without any it returns nil, which stands for the system's pool.
func poolOf(certs []*x509.Certificate) *x509.CertPool {
	if len(certs) == 0 {
		return nil
	}
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}
