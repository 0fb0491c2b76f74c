package credentials

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/security/tlsconfig"
)

const (
	day = 24 * time.Hour
	// Validity is just below the 825 days that Apple's systems accept from a private authority.
	Validity          = 820 * day
	authorityValidity = 20 * 365 * day
)

var subject = pkix.Name{CommonName: "Oncelog broker"}

// ErrNoIssuer means that a node cannot sign certificates.
var ErrNoIssuer = errors.New("this node lacks the authority's key")

// A Certifier has another node run [Store.Certify].
type Certifier func(ctx context.Context, request []byte) ([]byte, error)

// verify checks a certificate as clients would that trust the authorities in roots.
func verify(id *tlsconfig.Identity, roots []byte) error {
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	o.Roots.AppendCertsFromPEM(roots)
	o.Intermediates.AppendCertsFromPEM(id.CertPEM())
	_, err := id.Certificate.Leaf.Verify(o)
	return err
}

// Certificate returns the generated certificate.
func (s *Store) Certificate() (*tlsconfig.Identity, error) {
	data, err := s.read(s.path(CertificateFile))
	if err != nil {
		return nil, err
	}
	id, err := tlsconfig.ParseIdentity(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.path(CertificateFile), err)
	}
	return id, nil
}

// CheckCertificate returns why clients would reject the generated certificate, or nil.
func (s *Store) CheckCertificate(policy *cluster.Security) error {
	id, err := s.Certificate()
	if err != nil {
		return err
	}
	return verify(id, Trusted(policy))
}

// IsDue reports whether the generated certificate has passed half of its life, lacks a name, or is
// not from the authority that signs.
func (s *Store) IsDue(policy *cluster.Security) bool {
	id, err := s.Certificate()
	if err != nil || len(policy.Authorities) == 0 ||
		verify(id, policy.Authorities[policy.Issuer].Certificate) != nil {
		return true
	}
	leaf := id.Certificate.Leaf
	for _, host := range s.Hosts() {
		if leaf.VerifyHostname(host) != nil && !hasName(leaf, host) {
			return true
		}
	}
	return time.Until(leaf.NotAfter) < Validity/2
}

func hasName(c *x509.Certificate, name string) bool { return slices.Contains(c.DNSNames, name) }

// Renew replaces the generated key and certificate. remote may be nil.
func (s *Store) Renew(ctx context.Context, policy *cluster.Security, remote Certifier) error {
	text, err := s.Issue(ctx, policy, s.Hosts(), remote)
	if err != nil {
		return err
	}
	return s.write(s.path(CertificateFile), text, secret)
}

// Issue returns the contents of a CertificateFile for some names. remote may be nil.
func (s *Store) Issue(
	ctx context.Context, policy *cluster.Security, hosts []string, remote Certifier,
) ([]byte, error) {
	request, err := tlsconfig.NewSelfSigned(subject, hosts, Validity)
	if err != nil {
		return nil, err
	}
	chain, err := s.certify(policy, request.Certificate.Leaf)
	if errors.Is(err, ErrNoIssuer) && remote != nil {
		chain, err = remote(ctx, request.Certificate.Leaf.Raw)
	}
	if err != nil {
		return nil, err
	}
	text := append(request.KeyPEM(), chain...)
	id, err := tlsconfig.ParseIdentity(text)
	if err == nil {
		err = verify(id, Trusted(policy))
	}
	if err != nil {
		return nil, fmt.Errorf(`clients would reject a new certificate (%w): check the clocks, `+
			`or replace an expired authority with "oncelog secure rotate authority --now"`, err)
	}
	return text, nil
}

// Certify returns a chain for the key and the names of a self-signed certificate, which is in DER.
func (s *Store) Certify(request []byte) ([]byte, error) {
	c, err := x509.ParseCertificate(request)
	if err == nil {
		err = c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature)
	}
	policy, policyErr := s.Policy()
	if err := errors.Join(err, policyErr); err != nil {
		return nil, err
	}
	c.Subject = subject
	return s.certify(policy, c)
}

func (s *Store) certify(policy *cluster.Security, request *x509.Certificate) ([]byte, error) {
	secrets, err := s.Secrets(policy)
	if err != nil {
		return nil, err
	}
	if !secrets.HasIssuer(policy) {
		return nil, ErrNoIssuer
	}
	issuer, err := tlsconfig.ParseIdentity(secrets.Issuer(policy))
	if err != nil {
		return nil, err
	}
	return issuer.Certify(request, Validity)
}

// EnsurePlaceholder lets the listeners open although the certificate is missing or has expired. The
// node then gets one from its cluster, before it serves clients.
func (s *Store) EnsurePlaceholder() error {
	if id, err := s.Certificate(); err == nil && time.Now().Before(id.Certificate.Leaf.NotAfter) {
		return nil
	}
	id, err := tlsconfig.NewSelfSigned(subject, s.Hosts(), Validity)
	if err != nil {
		return err
	}
	return s.write(s.path(CertificateFile), append(id.KeyPEM(), id.CertPEM()...), secret)
}
