package setup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"oncelog/internal/credentials"
	"oncelog/internal/member"
	"oncelog/security/tlsconfig"
)

// useCertificate adopts the user's own files. A self-signed certificate is its own authority.
func (p *Policy) useCertificate(cert, key, ca string) error {
	id, err := tlsconfig.ReadIdentity(cert, key)
	if errors.Is(err, tlsconfig.ErrNoKey) {
		return fmt.Errorf("%w: name its file with --key", err)
	}
	if err != nil {
		return err
	}
	leaf := id.Certificate.Leaf
	if ca == "" && bytes.Equal(leaf.RawIssuer, leaf.RawSubject) {
		ca = cert
	}
	p.Cert = cert
	p.Key = key
	p.CA = ca
	p.Hosts = namesOf(leaf)
	if len(p.Hosts) == 0 {
		return fmt.Errorf("%s has no subjectAltName, and Go clients ignore the common name", cert)
	}
	return nil
}

func (n *Node) identity() (*tlsconfig.Identity, error) {
	return tlsconfig.ReadIdentity(cmp.Or(n.Policy.Cert, n.path(keyFile)), n.Policy.Key)
}

func namesOf(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// trust returns the certificates that clients must trust, or nil for a public authority.
func (n *Node) trust() ([]byte, error) {
	if n.Policy.Cert != "" && n.Policy.CA == "" {
		return nil, nil
	}
	return tlsconfig.ReadTrusted(n.path(cmp.Or(n.Policy.CA, caFile)))
}

// verify checks the broker's certificate as clients of the hosts would at a given time.
func (n *Node) verify(hosts []string, at time.Time) error {
	id, err := n.identity()
	roots, trustErr := n.trust()
	err = cmp.Or(err, trustErr)
	if err != nil {
		return err
	}
	return verify(id, roots, hosts, at)
}

func verify(id *tlsconfig.Identity, roots []byte, hosts []string, at time.Time) error {
	o := x509.VerifyOptions{Intermediates: x509.NewCertPool(), CurrentTime: at}
	o.Intermediates.AppendCertsFromPEM(id.CertPEM())
	if roots != nil {
		o.Roots = x509.NewCertPool()
		o.Roots.AppendCertsFromPEM(roots)
	}
	_, err := id.Certificate.Leaf.Verify(o)
	for _, host := range hosts {
		if err == nil {
			err = id.Certificate.Leaf.VerifyHostname(host)
		}
	}
	return err
}

// hosts returns the names and addresses under which clients may reach this machine.
func (n *Node) hosts() []string {
	name, _ := os.Hostname()
	http, _, _ := net.SplitHostPort(n.Config.String("http.listener"))
	controller, _ := n.Config.AdvertisedController()
	hosts := []string{"localhost", "127.0.0.1", "::1", name, http, controller.Host}
	if n.Policy != nil {
		hosts = append(hosts, n.Policy.Hosts...)
	}
	for _, l := range slices.Concat(n.Config.Listeners(), n.Config.ControllerListeners(),
		n.Config.AdvertisedListeners()) {
		hosts = append(hosts, l.Host)
	}
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if a, ok := addr.(*net.IPNet); ok && a.IP.IsGlobalUnicast() {
			hosts = append(hosts, a.IP.String())
		}
	}
	return sortedSet(slices.DeleteFunc(hosts, member.IsWildcard))
}

// EnsureCertificate renews the generated certificate if it lacks a name or has passed half of its
// life. Another certificate is only checked.
func (n *Node) EnsureCertificate() error {
	if n.Policy.Cert == "" {
		err := n.renew(false)
		if !errors.Is(err, credentials.ErrNoIssuer) {
			return err
		}
		if n.record() != nil { // The node asks its cluster.
			return credentials.New(n.credentialOptions()).EnsurePlaceholder()
		}
	}
	var hosts []string
	for _, name := range n.listeners {
		hosts = append(hosts, n.publicAddress(name).Host)
	}
	if err := n.verify(hosts, time.Now()); err != nil {
		return fmt.Errorf("clients would reject the certificate: %w (see --ca and --host)", err)
	}
	return nil
}

var errOneAuthority = errors.New("the nodes of a cluster with a shared password cannot change " +
	`their authority: run "oncelog secure apply" and "oncelog secure retire" first`)

// boundToAuthority reports whether other nodes rely on the present one.
func (n *Node) boundToAuthority() bool {
	record := n.record()
	return n.clustered && n.exists(runningFile) && (record == nil || record.Shared)
}

// Renew gives the broker a new key and certificate from the same authority, so clients need no
// change. It creates the authority if there is none.
func (n *Node) Renew() error {
	if n.Policy.Cert != "" {
		return fmt.Errorf("the certificate is your own: replace %s, and the broker reloads it",
			n.Policy.Cert)
	}
	err := n.renew(true)
	if errors.Is(err, credentials.ErrNoIssuer) && n.record() != nil {
		return fmt.Errorf("%w: start it, and it gets a certificate from its cluster", err)
	}
	if errors.Is(err, credentials.ErrNoIssuer) {
		return fmt.Errorf("%w: put %s back", err, n.path(caKeyFile))
	}
	return err
}

func (n *Node) renew(anyway bool) error {
	store, err := credentials.Open(n.credentialOptions())
	if err != nil {
		return err
	}
	if store.Record() == nil && !n.exists(caFile) && !n.exists(caKeyFile) && n.boundToAuthority() {
		return fmt.Errorf("the nodes of this cluster rely on their authority: copy %s and %s "+
			"from another node", caFile, caKeyFile)
	}
	if err := store.EnsureAuthority(); err != nil {
		return err
	}
	policy, err := store.Policy()
	if err != nil || !anyway && !store.IsDue(policy) {
		return err
	}
	return store.Renew(context.Background(), policy, nil)
}
