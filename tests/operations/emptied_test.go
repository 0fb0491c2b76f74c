package operations

import (
	"crypto/x509/pkix"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"oncelog/security/tlsconfig"
)

// wantRefusal runs the machine's broker until its cluster stops it, and checks that it stays
// stopped. It returns the arguments after the token in the command that the refusal advises.
func (m *machine) wantRefusal() string {
	m.t.Helper()
	advice := regexp.MustCompile(`(?m)^oncelog: .*"\w+ join TOKEN (--replace \d+)".*\n\z`)
	out := m.run("serve", 1, advice.String())
	if again := m.run("serve", 1, `refused\.txt blocks the start`); strings.Count(again, "\n") > 1 {
		m.t.Errorf("the next start does more than refuse:\n%s", again)
	}
	return advice.FindStringSubmatch(out)[1]
}

// rejoin follows the advice of a refusal, once the cluster has noticed that the node is gone.
func (m *machine) rejoin(f *fleet, flags string) (output string) {
	m.t.Helper()
	f.await("cluster", 1, `Node \d is fenced`)
	join := "join " + f.invite("") + " --no-start " + flags
	output = m.run(join, 0, `old contents are now in .*\.refused-`)
	m.start()
	return output
}

// wantAside checks that a join has kept a file of the machine's directory.
func (m *machine) wantAside(name string) {
	m.t.Helper()
	if found, _ := filepath.Glob(filepath.Join(m.data, ".refused-*", name)); len(found) != 1 {
		m.t.Errorf("the copies of %s are %v", name, found)
	}
}

// fill gives the fleet a topic with records, and waits until each node has all partitions.
func (f *fleet) fill() {
	f.t.Helper()
	f.run("topic create orders --partitions 1 --if-not-exists", 0)
	_, err := f.try("produce orders", "paid\n", 0)
	must(f.t, err)
	n := len(f.machines)
	f.awaitRest(n, n-1+n%2, n)
}

func TestEmptiedNodeServesNoClient(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.fill()
	m := f.machines[1]
	m.kill()
	must(t, os.RemoveAll(m.data))
	flags := m.wantRefusal()
	m.run("doctor", 1, "cannot start from its directory")
	m.run("config check", 1, "blocks the start")
	(&operator{t: t}).run("check "+m.data, 1, "error.*refused.txt")

	revoked := f.invite("")
	f.run("invite --revoke "+revoked, 0)
	m.run("join "+revoked+" "+flags, 1, "revoked")
	readFile(t, filepath.Join(m.data, "meta.properties"))
	m.rejoin(f, flags)
	m.wantAside("raft/metadata.db")
	f.awaitRest(3, 3, 3)

	// The setting takes the member's place too.
	m.kill()
	must(t, os.RemoveAll(m.data))
	m.wantRefusal()
	f.await("cluster", 1, "Node 2 is fenced")
	m.start("serve", "--set", "join.token="+f.invite(""))
	m.broker.awaitLine(".refused-")
	f.awaitRest(3, 3, 3)
	f.awaitHealthy()
	m.run("consume orders", 0, "paid")
}

func TestEmptiedNodeRunsAloneOnPurpose(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	m := f.machines[1]
	m.kill()
	must(t, os.RemoveAll(m.data))
	m.wantRefusal()
	f.run("node remove 2 --yes", 0)
	must(t, os.Remove(filepath.Join(m.data, "refused.txt")))
	m.start()
	m.run("topic create own", 0)
	f.await("cluster", 0, "is healthy: 1 node")
	m.broker.stop()
}

func TestEmptiedOnlyVoterServesNoClient(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	f.fill()
	voter := f.machines[0]
	survivor := f.machines[1]
	voter.kill()
	must(t, os.RemoveAll(voter.data))
	flags := voter.wantRefusal()

	f.operator = survivor.operator
	survivor.broker.stop()
	survivor.run("cluster recover --yes", 0, "Node 2 is now the only voter")
	survivor.start()
	voter.start(strings.Fields("join " + f.invite("") + " " + flags)...)
	f.awaitRest(2, 1, 2)
	f.await("cluster", 0, "is healthy: 2 nodes")
	voter.run("consume orders", 0, "paid")
}

// ownCertificate returns the flag that names a new authority, and those of a certificate from it.
func ownCertificate(t *testing.T) (authority, certificate string) {
	dir := t.TempDir()
	ca, err := tlsconfig.NewAuthority("own", time.Hour)
	must(t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "node"}, []string{"127.0.0.1"}, time.Hour)
	must(t, err)
	must(t, os.WriteFile(dir+"/ca.pem", ca.CertPEM(), 0o600))
	must(t, os.WriteFile(dir+"/node.pem", append(id.KeyPEM(), id.CertPEM()...), 0o600))
	return " --ca " + dir + "/ca.pem", " --cert " + dir + "/node.pem"
}

func TestFirstNodeIsPutBackFromBeforeInvite(t *testing.T) {
	for _, kind := range []string{"open", "secured", "without-secret", "own-certificates"} {
		t.Run(kind, func(t *testing.T) {
			takeTurn(t)
			f := newFleet(t)
			first := f.machines[0]
			var authority, certificate string
			if kind == "own-certificates" {
				authority, certificate = ownCertificate(t)
			}
			if kind != "open" {
				f.run("secure"+authority+certificate, 0)
			}
			first.start()
			f.run("topic create orders --partitions 1", 0)
			first.broker.stop()
			backup := filepath.Join(t.TempDir(), "backup")
			must(t, os.CopyFS(backup, os.DirFS(first.data)))
			if kind == "without-secret" { // as from v0.5.0
				must(t, os.Remove(filepath.Join(backup, "secure", "recall.secret")))
			}
			first.start()
			join := "join " + f.invite("--open") + certificate
			for range 2 {
				m := newMachine(t)
				m.start(strings.Fields(join)...)
				f.machines = append(f.machines, m)
			}
			f.fill()

			first.kill()
			must(t, os.RemoveAll(first.data))
			must(t, os.Rename(backup, first.data))
			// As by default, the node has no controller listener until it is a member.
			without := regexp.MustCompile(`,CONTROLLER://.*\n.*`)
			settings := readFile(t, first.file)
			must(t, os.WriteFile(first.file, []byte(without.ReplaceAllString(settings, "")), 0o600))
			flags := first.wantRefusal()
			must(t, os.WriteFile(first.file, []byte(settings), 0o600))

			f.operator = f.machines[1].operator
			out := first.rejoin(f, flags+certificate)
			if !strings.Contains(out, "orders) in "+filepath.Join(first.data, ".refused-")) {
				t.Errorf("join does not say where the topic is:\n%s", out)
			}
			first.wantAside("orders-0")
			f.awaitRest(3, 3, 3)
			f.awaitHealthy()
			first.run("consume orders", 0, "paid")
		})
	}
}

// The broker is new and has no topic, and the cluster that calls it has secrets of its own.
func TestAnotherClusterCannotStopASecuredBroker(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	f.grow(2, "")
	m := f.machines[1]
	m.kill()
	must(t, os.RemoveAll(m.data))
	m.run("secure", 0)
	m.start()
	m.broker.awaitLine("continuing alone")
	f.machines[0].broker.awaitLine("stopped=false")
	m.run("topic create own", 0)
	m.broker.stop()
}

func TestFilesOfAMemberDoNotRunAlone(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	home := filepath.Join(t.TempDir(), "metadata")
	m := newMachine(t, "metadata.log.dir="+home)
	m.start("join", f.invite(""))
	f.machines = append(f.machines, m)
	f.fill()
	m.kill()
	f.await("cluster", 1, "Node 2 is fenced")
	f.machines[0].broker.stop() // nobody calls

	// Only the policy is left.
	other := newMachine(t)
	must(t, os.CopyFS(other.data+"/secure", os.DirFS(home+"/secure")))
	other.run("serve", 1, `^oncelog: .*secure belongs to a node of a cluster.*\n$`)

	// Only the log directory is left.
	must(t, os.RemoveAll(home))
	flags := m.wantRefusal()
	f.machines[0].start()
	m.run("serve --set join.token="+f.invite(""), 1, "blocks the start")
	m.rejoin(f, flags)
	m.wantAside("orders-0")
	f.awaitRest(2, 1, 2)

	// A refused member becomes another node, whatever its directory says.
	m.broker.stop()
	must(t, os.WriteFile(home+"/refused.txt", nil, 0o600))
	m.run("serve", 1, "blocks the start")
	m.run("join --no-start "+f.invite(""), 0, "as node 3")
}
