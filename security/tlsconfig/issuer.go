package tlsconfig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net/netip"
	"time"
)

// backdating makes a new certificate valid for peers whose clocks are behind.
const backdating = time.Hour

// Identity is an immutable private key with its certificate chain.
type Identity struct {
	Certificate tls.Certificate // Leaf is set
}

// ParseIdentity returns the first key of a store in any supported format, with its chain.
func ParseIdentity(data []byte, password string) (*Identity, error) {
	var s store
	if err := s.decode(data, passwords{store: password, key: password}); err != nil {
		return nil, err
	}
	chains, err := s.chains()
	if err != nil {
		return nil, err
	}
	return &Identity{chains[0]}, nil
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
	if leaf := id.Certificate.Leaf; !leaf.IsCA {
		return nil, fmt.Errorf("%q is not a certificate authority", subjectOf(leaf))
	}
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
	return create(template, id, validity)
}

// create generates a key and its certificate, which is self-signed if issuer is nil.
func create(
	template *x509.Certificate, issuer *Identity, validity time.Duration,
) (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template.NotBefore, template.NotAfter = now.Add(min(validity, 0)-backdating), now.Add(validity)
	template.BasicConstraintsValid = true
	parent := tls.Certificate{Leaf: template, PrivateKey: key}
	if issuer != nil {
		parent = issuer.Certificate
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, key.Public(),
		parent.PrivateKey)
	if err != nil {
		return nil, err
	}
	c := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	if !issuedBy(parent.Leaf, parent.Leaf) {
		c.Certificate = append(c.Certificate, parent.Certificate...)
	}
	if c.Leaf, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	return &Identity{c}, nil
}

// CertPEM returns the certificate chain, leaf first.
func (id *Identity) CertPEM() []byte {
	var text []byte
	for _, der := range id.Certificate.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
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
