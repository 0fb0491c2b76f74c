package upgrade

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/protocol/report"
	"oncelog/security/tlsconfig"
	"oncelog/tests/brokertest"
)

// newLoneNode prepares a node without a list of voters. Its settings override the ports in
// member.json.
func newLoneNode(t *testing.T) *brokertest.Node {
	n := brokertest.NewCluster(t, 1, settings...).Node(1)
	n.Set("controller.quorum.voters=", "connection.failed.authentication.delay.ms=0")
	return n
}

// extendAuthority lets a sample outlive the 20 years of its authority. Until those end, it changes
// nothing. The node renews its own certificate when it starts.
func extendAuthority(t *testing.T, n *brokertest.Node) {
	dir := filepath.Join(n.Dir(), "secure")
	ca, err := tlsconfig.ReadIdentity(filepath.Join(dir, "ca.key"))
	noError(t, err)
	cert := ca.Certificate.Leaf
	if time.Until(cert.NotAfter) > 24*time.Hour {
		return
	}
	cert.NotAfter = time.Now().AddDate(20, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, cert.PublicKey,
		ca.Certificate.PrivateKey)
	noError(t, err)
	text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	save(t, dir, "ca.pem", text)
	save(t, dir, "ca.key", string(ca.KeyPEM())+text)
}

// trustAuthority returns an option that trusts only the node's present authority.
func trustAuthority(t *testing.T, n *brokertest.Node) kgo.Opt {
	text, err := os.ReadFile(filepath.Join(n.Dir(), "secure/ca.pem"))
	noError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return kgo.DialTLSConfig(&tls.Config{RootCAs: roots})
}

// startSecured starts a secured node. Its authority and the password of its admin are read
// beforehand, so the start must keep them.
func startSecured(t *testing.T, n *brokertest.Node) *site {
	secret, err := os.ReadFile(filepath.Join(n.Dir(), "secure/admin.password"))
	noError(t, err)
	admin := scram.Auth{User: "admin", Pass: strings.TrimSpace(string(secret))}
	login := []kgo.Opt{trustAuthority(t, n), kgo.SASL(admin.AsSha512Mechanism())}
	n.Restart()
	flags := []string{"--config", n.WriteConfig()}
	return &site{Broker: &n.Broker, t: t, login: login, flags: flags}
}

// recordManaged secures a single node, invites others to it, and cordons it.
func recordManaged(t *testing.T, dir string) {
	n := newLoneNode(t)
	runOffline(t, "secure", []string{"--config", n.WriteConfig()})
	s := startSecured(t, n)
	s.run("invite --host 127.0.0.1 --uses 3 --ttl 8760h")
	s.fill(map[string]*string{})
	s.addUsers()
	s.run("node cordon 1")
	var state report.Management
	noError(t, s.status("cluster balance", &state))
	save(t, dir, "invitations.json", indented(t, state.Invitations))
	save(t, dir, "content.txt", s.describe())
	s.Stop()
	// These have the path of the directory. Each start writes them again.
	noError(t, os.Remove(filepath.Join(s.Dir(), "secure/admin.properties")))
	noError(t, os.Remove(filepath.Join(s.Dir(), "secure/admin.conf")))
	noError(t, os.Rename(s.Dir(), filepath.Join(dir, "data")))
}

func TestEarlierManagedNodesStaySecured(t *testing.T) {
	t.Parallel()
	forEachSample(t, "managed", func(t *testing.T, dir string) {
		n := newLoneNode(t)
		noError(t, os.Rename(filepath.Join(dir, "data"), n.Dir()))
		extendAuthority(t, n)
		trust := trustAuthority(t, n)
		s := startSecured(t, n)
		checkLogins(t, s.Broker, trust)
		s.checkContent(dir)

		var state report.Management
		noError(t, s.status("cluster balance", &state))
		if !state.Clustered || !state.Managed || len(state.Nodes) != 1 ||
			state.Nodes[0].State != "cordoned" || !state.Nodes[0].Voter {
			t.Errorf("got %+v, want a managed cluster of one cordoned voter", state)
		}
		text, err := os.ReadFile(filepath.Join(dir, "invitations.json"))
		noError(t, err)
		var invitations []report.Invitation
		noError(t, json.Unmarshal(text, &invitations))
		// An invitation lasts a year at most.
		if time.Now().Before(invitations[0].Expires) {
			compare(t, dir, "invitations.json", indented(t, state.Invitations))
		}
	})
}
