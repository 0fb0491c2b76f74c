package setup

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"oncelog/security/tlsconfig"
)

const (
	day               = 24 * time.Hour
	authorityValidity = 20 * 365 * day
	// validity is just below the 825 days that Apple's systems accept from a private authority.
	validity = 820 * day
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
	hosts := append([]string{"localhost", "127.0.0.1", "::1", name, http, controller.Host},
		n.Policy.Hosts...)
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
	return sortedSet(slices.DeleteFunc(hosts, isWildcard))
}

// EnsureCertificate renews the generated certificate if it lacks a name or has passed half of its
// life. Another certificate is only checked.
func (n *Node) EnsureCertificate() error {
	keyless := n.exists(caFile) && !n.exists(caKeyFile)
	if n.Policy.Cert == "" && !keyless {
		if n.verify(n.hosts(), time.Now().Add(validity/2)) == nil {
			return nil
		}
		return n.Renew()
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

var errOneAuthority = errors.New("the nodes of a cluster cannot change their authority")

// boundToAuthority reports whether other nodes rely on the present one.
func (n *Node) boundToAuthority() bool { return n.clustered && n.exists(runningFile) }

// Renew gives the broker a new key and certificate from the same authority, so clients need no
// change. It creates the authority if there is none.
func (n *Node) Renew() error {
	if n.Policy.Cert != "" {
		return fmt.Errorf("the certificate is your own: replace %s, and the broker reloads it",
			n.Policy.Cert)
	}
	if !n.exists(caFile) && !n.exists(caKeyFile) {
		if n.boundToAuthority() {
			return fmt.Errorf("%w: copy %s and %s from another node", errOneAuthority, caFile,
				caKeyFile)
		}
		ca, err := tlsconfig.NewAuthority("Oncelog CA "+rand.Text()[:8], authorityValidity)
		if err == nil {
			err = n.write(caKeyFile, append(ca.KeyPEM(), ca.CertPEM()...), secret)
		}
		if err != nil {
			return err
		}
	}
	ca, err := tlsconfig.ReadIdentity(n.path(caKeyFile))
	if err != nil {
		return err
	}
	id, err := ca.Issue(pkix.Name{CommonName: "Oncelog broker"}, n.hosts(), validity)
	err = cmp.Or(err, n.write(caFile, ca.CertPEM(), public))
	if err != nil {
		return err
	}
	return n.write(keyFile, append(id.KeyPEM(), id.CertPEM()...), secret)
}
