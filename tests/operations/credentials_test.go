package operations

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/security/tlsconfig"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func startSecuredFleet(t *testing.T) *fleet {
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	f.grow(3, "")
	f.awaitRest(3, 3, 0)
	return f
}

func (m *machine) secureFile(name string) string {
	return readFile(m.t, filepath.Join(m.data, "secure", name))
}

// keepLogin returns a command line's settings that are a copy of the machine's own.
func (m *machine) keepLogin(addr string) *operator {
	file := filepath.Join(m.t.TempDir(), "admin.properties")
	must(m.t, os.WriteFile(file, []byte(m.secureFile("admin.properties")), 0o600))
	return &operator{t: m.t, args: []string{"-b", addr, "--command-config", file}}
}

const day = 24 * time.Hour

// starts counts the starts and the restarts in place of the present processes.
func (f *fleet) starts() (n int) {
	for _, m := range f.machines {
		n += strings.Count(readFile(f.t, m.broker.log), "msg=ready")
	}
	return n
}

// age moves the dates of the nodes' certificates back, as if time had passed.
func (f *fleet) age(d time.Duration) {
	ca, err := tlsconfig.ParseIdentity([]byte(f.machines[0].secureFile("ca.key")))
	must(f.t, err)
	for _, m := range f.machines {
		id, err := tlsconfig.ParseIdentity([]byte(m.secureFile("broker.key")))
		must(f.t, err)
		leaf := id.Certificate.Leaf
		leaf.NotBefore = leaf.NotBefore.Add(-d)
		leaf.NotAfter = leaf.NotAfter.Add(-d)
		id.Certificate.Certificate[0], err = x509.CreateCertificate(rand.Reader, leaf,
			ca.Certificate.Leaf, leaf.PublicKey, ca.Certificate.PrivateKey)
		must(f.t, err)
		must(f.t, vfs.WriteFileShared(vfs.OS, filepath.Join(m.data, "secure", "broker.key"),
			append(id.KeyPEM(), id.CertPEM()...), 0o600))
	}
}

// awaitCertificate waits until the node presents the certificate in its file, and that lasts for
// more than a year.
func (m *machine) awaitCertificate(roots *x509.CertPool) {
	m.t.Helper()
	testenv.Eventually(m.t, timeout, func() error {
		conn, err := tls.Dial("tcp", m.addr, &tls.Config{RootCAs: roots})
		if err != nil {
			return err
		}
		defer conn.Close()
		stored, err := tlsconfig.ParseIdentity([]byte(m.secureFile("broker.key")))
		must(m.t, err)
		leaf := conn.ConnectionState().PeerCertificates[0]
		if !leaf.Equal(stored.Certificate.Leaf) || time.Until(leaf.NotAfter) < 400*day {
			return fmt.Errorf("%s presents a certificate until %v", m.addr, leaf.NotAfter)
		}
		return nil
	})
}

func TestEverythingRotatesUnderLoad(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	first := f.machines[0]
	_, err := f.try("user add app --password-stdin", "first-password", 0)
	must(t, err)
	f.run("allow app all * --group * --transactional-id *", 0)
	starts := f.starts()
	old := first.secureFile("ca.pem")
	f.run("secure rotate authority", 0, "Give clients this file")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(first.secureFile("ca.pem")))
	load, progress := f.startLoadAt(f.brokers(1), "",
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(scram.Auth{User: "app", Pass: "first-password"}.AsSha512Mechanism()))
	progress("the start")

	earlier := f.machines[1].keepLogin(first.addr)
	earlier.run("topic list", 0)
	for _, line := range []string{
		"secure rotate nodes", "secure rotate authority --switch",
		"secure rotate authority --finish", "secure renew", "user passwd admin",
		"user passwd app --overlap 1h", "secure rotate nodes",
	} {
		f.run(line, 0)
		progress(line)
	}
	earlier.run("topic list", 1)
	f.run("secure status", 0, `Clients of old passwords: 1\n +app +127\.0\.0\.1`)

	for year := range 5 {
		f.age(365 * day)
		for _, m := range f.machines {
			m.awaitCertificate(roots)
		}
		progress(fmt.Sprint("year ", year+1))
	}
	if now := f.starts(); now != starts {
		t.Errorf("the nodes have restarted %d times", now-starts)
	}

	f.grow(4, "")
	leaving := f.machines[1].keepLogin(first.addr)
	leaving.run("topic list", 0)
	f.run("node remove --yes 2", 0)
	progress("a join and a removal")
	leaving.run("topic list", 1)
	load.Finish(t)

	roots = x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(old))
	if conn, err := tls.Dial("tcp", first.addr, &tls.Config{RootCAs: roots}); err == nil {
		conn.Close()
		t.Error("the old authority still vouches for a node")
	}
}

func TestNodeThatWasAwayFollowsTheRotations(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	away := f.machines[2]
	away.broker.stop()
	f.await("cluster", 1, "Node 3 is")
	for _, line := range []string{"nodes", "authority --now", "nodes"} {
		f.run("secure rotate "+line, 0, "node 3")
	}
	away.start()
	f.awaitRest(3, 3, 0)
	away.await("topic list", 0)
	if away.secureFile("ca.pem") != f.machines[0].secureFile("ca.pem") {
		t.Error("the node has an earlier authority")
	}
}

func TestBrokerThatNeverVotesGetsNoSecret(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	observer := newMachine(t)
	observer.start("join", f.invite(""), "--roles", "broker")
	observer.await("topic list", 0)
	wantNoSecrets(t, observer.data, f.machines[0].secrets())
}

func TestClusterReturnsAfterItsCertificatesHaveExpired(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	f.fill()
	crash(t, f.machines...)
	f.age(900 * day)
	startAll(f.machines...)
	f.await("consume orders", 0, "^paid\n")
}

func TestApplyRestartsNoNodeBesideADeadOne(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	starts := f.starts()
	f.machines[2].kill()
	f.await("cluster", 1, "Node 3 is")
	f.run("secure apply", 0)

	first := f.machines[0]
	changed := readFile(t, first.file) + "\ndelegation.token.secret.key=another"
	must(t, os.WriteFile(first.file, []byte(changed), 0o600))
	f.run("secure apply", 1, "node 3 is down, and node 1 needs a restart")
	if f.starts() != starts {
		t.Error("a node has restarted")
	}
}
