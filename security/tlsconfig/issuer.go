package tlsconfig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// backdating makes a new certificate valid for peers whose clocks are behind.
const backdating = time.Hour

// Identity is an immutable private key with its certificate chain.
type Identity struct {
	Certificate tls.Certificate // Leaf is set
}

// ReadIdentity returns the first key in some unencrypted files, with its chain. It accepts the same
// formats as a listener, and skips empty names.
func ReadIdentity(files ...string) (*Identity, error) {
	files = slices.DeleteFunc(slices.Clone(files), func(name string) bool { return name == "" })
	var s store
	for _, name := range files {
		if err := s.addFile(name); err != nil {
			return nil, err
		}
	}
	chains, err := s.chains()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(files, " and "), err)
	}
	return &Identity{chains[0]}, nil
}

// ParseIdentity is like ReadIdentity, for the contents of one file.
func ParseIdentity(data []byte) (*Identity, error) {
	var s store
	if err := s.decode(data, passwords{}); err != nil {
		return nil, err
	}
	chains, err := s.chains()
	if err != nil {
		return nil, err
	}
	return &Identity{chains[0]}, nil
}

// ParseTrusted returns the certificates in the contents of an unencrypted truststore.
func ParseTrusted(data []byte) ([]*x509.Certificate, error) {
	s := store{trust: true}
	err := s.decode(data, passwords{})
	return s.certs, err
}

// ReadTrusted returns the certificates of an unencrypted truststore as standard PEM.
func ReadTrusted(file string) ([]byte, error) {
	s := store{trust: true}
	if err := s.addFile(file); err != nil {
		return nil, err
	}
	if len(s.certs) == 0 {
		return nil, fmt.Errorf("%s: %w", file, s.explain(errNoCertificate))
	}
	var text []byte
	for _, c := range s.certs {
		text = appendPEM(text, c.Raw)
	}
	return text, nil
}

func (s *store) addFile(name string) error {
	data, err := new(snapshot).readFile(name)
	if err == nil {
		err = s.decode(data, passwords{})
	}
	switch {
	case err == nil, errors.As(err, new(*fs.PathError)):
		return err
	case errors.Is(err, errKeyPassword):
		return fmt.Errorf("%s: the key is encrypted: decrypt it with openssl pkey", name)
	case errors.Is(err, errStorePassword):
		return fmt.Errorf("%s: the store is encrypted: convert it with openssl pkcs12 -nodes", name)
	}
	return fmt.Errorf("%s: %w", name, err)
}

func appendPEM(text, certificate []byte) []byte {
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
}

// NewAuthority creates a self-signed certificate authority.
func NewAuthority(name string, validity time.Duration) (*Identity, error) {
	return create(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, nil, validity)
}

// Issue creates an identity for a server or a client, signed by id. hosts are DNS names and IP
// addresses. A negative validity yields an expired certificate.
func (id *Identity) Issue(
	subject pkix.Name, hosts []string, validity time.Duration,
) (*Identity, error) {
	if err := id.checkAuthority(); err != nil {
		return nil, err
	}
	return create(leafTemplate(subject, hosts), id, validity)
}

// NewSelfSigned is like Issue, without an authority.
func NewSelfSigned(subject pkix.Name, hosts []string, validity time.Duration) (*Identity, error) {
	return create(leafTemplate(subject, hosts), nil, validity)
}

// Certify returns a chain for the key, the subject and the names of another certificate, as PEM.
func (id *Identity) Certify(request *x509.Certificate, validity time.Duration) ([]byte, error) {
	if err := id.checkAuthority(); err != nil {
		return nil, err
	}
	template := leafTemplate(request.Subject, request.DNSNames)
	template.IPAddresses = request.IPAddresses
	c, err := sign(template, request.PublicKey, id.Certificate, validity)
	return (&Identity{c}).CertPEM(), err
}

func (id *Identity) checkAuthority() error {
	if leaf := id.Certificate.Leaf; !leaf.IsCA {
		return fmt.Errorf("%q is not a certificate authority", subjectOf(leaf))
	}
	return nil
}

func leafTemplate(subject pkix.Name, hosts []string) *x509.Certificate {
	template := &x509.Certificate{
		Subject: subject, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil {
			template.IPAddresses = append(template.IPAddresses, ip.AsSlice())
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}

// create generates a key and its certificate, which is self-signed if issuer is nil.
func create(
	template *x509.Certificate, issuer *Identity, validity time.Duration,
) (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	parent := tls.Certificate{Leaf: template, PrivateKey: key}
	if issuer != nil {
		parent = issuer.Certificate
	}
	c, err := sign(template, key.Public(), parent, validity)
	if err != nil {
		return nil, err
	}
	c.PrivateKey = key
	return &Identity{c}, nil
}

// sign returns the chain of a public key.
func sign(
	template *x509.Certificate, public any, parent tls.Certificate, validity time.Duration,
) (c tls.Certificate, err error) {
	now := time.Now()
	template.NotBefore = now.Add(min(validity, 0) - backdating)
	template.NotAfter = now.Add(validity)
	template.BasicConstraintsValid = true
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, public,
		parent.PrivateKey)
	if err != nil {
		return c, err
	}
	c.Certificate = [][]byte{der}
	if !issuedBy(parent.Leaf, parent.Leaf) {
		c.Certificate = append(c.Certificate, parent.Certificate...)
	}
	c.Leaf, err = x509.ParseCertificate(der)
	return c, err
}

// CertPEM returns the certificate chain, leaf first.
func (id *Identity) CertPEM() []byte {
	var text []byte
	for _, der := range id.Certificate.Certificate {
		text = appendPEM(text, der)
	}
	return text
}

// KeyPEM returns the unencrypted key as PKCS #8, the only form that Java clients read.
func (id *Identity) KeyPEM() []byte {
	der, err := x509.MarshalPKCS8PrivateKey(id.Certificate.PrivateKey)
	if err != nil {
		panic(err) // every key that this package parses or generates can be marshaled
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// Pool returns a pool that trusts only id.
func (id *Identity) Pool() *x509.CertPool {
	return poolOf([]*x509.Certificate{id.Certificate.Leaf})
}
