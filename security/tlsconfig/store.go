package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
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
	keys  []entry
	certs []*x509.Certificate

	skipped []error // why entries are unusable
}

// An entry is a key, with the certificates that its store associates with it.
type entry struct {
	crypto.Signer
	chain [][]byte // as stored with the key; nil if it has to be found
	from  int      // where in store.certs the search for it begins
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
		return s.decodePKCS12(data, p)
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

// addCertificate skips a certificate that is intact, but that Go does not accept.
func (s *store) addCertificate(der []byte) error {
	c, err := x509.ParseCertificate(der)
	if err == nil {
		s.certs = append(s.certs, c)
		return nil
	}
	err = fmt.Errorf("certificate %d: %w", len(s.certs)+len(s.skipped)+1, err)
	var outline struct {
		Signed, Algorithm asn1.RawValue
		Signature         asn1.BitString
	}
	if rest, broken := asn1.Unmarshal(der, &outline); broken != nil || len(rest) > 0 {
		return err
	}
	s.skipped = append(s.skipped, err)
	return nil
}

// addKey adds the result of a key parser.
func (s *store) addKey(key any, err error) error {
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return cmp.Or(err, errKeyType)
	}
	s.keys = append(s.keys, entry{Signer: signer})
	return nil
}

// addEntry is like addKey for a store, which may contain other keys than the intended one.
func (s *store) addEntry(key any, err error, e entry) error {
	err = s.addKey(key, err)
	if errors.Is(err, errKeyType) {
		s.skipped = append(s.skipped, err)
		return nil
	}
	if err == nil {
		e.Signer = s.keys[len(s.keys)-1].Signer
		s.keys[len(s.keys)-1] = e
	}
	return err
}

// explain adds the skipped entries to an error that they may have caused.
func (s *store) explain(err error) error {
	if len(s.skipped) > 0 {
		return fmt.Errorf("%w, after skipping %w", err, s.skipped[0])
	}
	return err
}

// withPasswordlessDigest completes a JKS store as if its password were empty.
func withPasswordlessDigest(entries []byte) []byte {
	digest := sha1.Sum(slices.Concat([]byte("Mighty Aphrodite"), entries))
	return slices.Concat(entries, digest[:])
}

func (s *store) decodeJKS(data []byte, p passwords) error {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	reader := bytes.NewReader(data)
	err := jks.Load(reader, latin1(p.store))
	if err != nil && strings.Contains(err.Error(), "invalid digest") {
		if p.store != "" {
			return errStorePassword
		}
		// Like Java, skip the integrity check without a password.
		entries := data[:len(data)-reader.Len()-sha1.Size]
		err = jks.Load(bytes.NewReader(withPasswordlessDigest(entries)), nil)
	}
	if err != nil {
		return errors.New("the JKS store is damaged or incomplete")
	}
	for _, alias := range jks.Aliases() {
		chain, _ := jks.GetPrivateKeyEntryCertificateChain(alias)
		if trusted, err := jks.GetTrustedCertificateEntry(alias); err == nil {
			chain = append(chain, trusted.Certificate)
		} else if s.trust {
			chain = chain[:min(1, len(chain))]
		} else if stored, err := jks.GetPrivateKeyEntry(alias, latin1(p.key)); err != nil {
			return errKeyPassword
		} else {
			e := entry{from: len(s.certs)}
			for _, c := range chain {
				e.chain = append(e.chain, c.Content)
			}
			key, err := parseKey(stored.PrivateKey)
			if err := s.addEntry(key, err, e); err != nil {
				return err
			}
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

// ErrNoKey means that a keystore has only certificates.
var ErrNoKey = errors.New("there is no private key")

var errMismatch = errors.New("no certificate matches the private key")

// chains pairs each key with its certificates. The result is not empty.
func (s *store) chains() ([]tls.Certificate, error) {
	var all []tls.Certificate
	for _, key := range s.keys {
		chain := s.chainOf(key)
		if chain == nil {
			s.skipped = append(s.skipped, errMismatch)
			continue
		}
		c := tls.Certificate{PrivateKey: key.Signer, Leaf: chain[0]}
		for _, link := range chain {
			c.Certificate = append(c.Certificate, link.Raw)
		}
		if len(key.chain) > 1 && bytes.Equal(key.chain[0], c.Leaf.Raw) {
			c.Certificate = key.chain
		}
		all = append(all, c)
	}
	switch {
	case all != nil:
		return all, nil
	case len(s.keys) == 0:
		return nil, s.explain(ErrNoKey)
	case errors.Is(s.skipped[0], errMismatch):
		return nil, errMismatch
	}
	return nil, s.explain(errMismatch)
}

// chainOf returns the certificate of key followed by its issuers, whatever their order in s. Of
// several that fit, it prefers one that has not expired, and then the nearest after the key's own.
func (s *store) chainOf(key entry) []*x509.Certificate {
	from := min(key.from, len(s.certs))
	certs := slices.Concat(s.certs[from:], s.certs[:from])
	now := time.Now()
	find := func(fits func(*x509.Certificate) bool) int {
		current := func(c *x509.Certificate) bool { return now.Before(c.NotAfter) && fits(c) }
		if i := slices.IndexFunc(certs, current); i >= 0 {
			return i
		}
		return slices.IndexFunc(certs, fits)
	}
	public := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	i := find(func(c *x509.Certificate) bool {
		return public.Equal(c.PublicKey) && (key.chain == nil || bytes.Equal(c.Raw, key.chain[0]))
	})
	var chain []*x509.Certificate
	for i >= 0 {
		last := certs[i]
		chain = append(chain, last)
		i = find(func(c *x509.Certificate) bool {
			sameKey := func(link *x509.Certificate) bool { // a renewed certificate is not an issuer
				return bytes.Equal(link.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo) &&
					bytes.Equal(link.RawIssuer, c.RawIssuer)
			}
			return issuedBy(last, c) && !slices.ContainsFunc(chain, sameKey)
		})
	}
	return chain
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
