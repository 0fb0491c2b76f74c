package operations

import (
	"crypto/x509/pkix"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/security/tlsconfig"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// loadPartitions is the number of partitions of a load, with the two internal topics.
const loadPartitions = 3*workload.Partitions + 2*3

// A secured node with data grows to three nodes and more, and shrinks again, under transactions.
func TestOneCommandAddsAMachine(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	load, progress := f.startLoadAt(f.brokers(1), "", f.machines[0].login()...)
	progress("one node")
	f.grow(3, "")
	f.awaitRest(3, 3, 3*loadPartitions)
	f.machines[2].await("topic describe __transaction_state", 0, `min.insync.replicas\W+2`)
	progress("three nodes")

	most := testenv.Size(5, 10)
	f.grow(most, "")
	f.awaitRest(most, testenv.Size(3, 5), 3*loadPartitions)
	progress("more nodes")

	f.run("node cordon 4", 0, "Node 4 is cordoned")
	f.run("node drain 4", 0, "Node 4 is empty")
	for id := most; id > 3; id-- {
		f.run(fmt.Sprint("node remove --yes ", id), 0, fmt.Sprintf("Node %d has left", id))
		must(t, f.machines[id-1].broker.Wait())
	}
	f.awaitRest(3, 3, 3*loadPartitions)
	f.run("node remove --yes 3", 1, "^oncelog: node remove: .*3 replicas.*\n$")
	f.machines[3].run("serve", 1, "has been removed from its cluster")
	if _, err := os.Stat(filepath.Join(f.machines[3].data, "secure", "ca.key")); err == nil {
		t.Error("a removed node keeps the key of the authority")
	}
	progress("three nodes again")
	load.Finish(t)
	f.machines[1].run("cluster verify", 0, fmt.Sprint(loadPartitions, " equal, 0 different"))
}

func TestNodeThatNeverReturns(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 4, "balancer.rebuild.after.ms=1000")
	load, progress := f.startLoadAt(f.brokers(2), "")
	progress("four nodes")
	f.awaitRest(4, 3, 3*loadPartitions)
	f.machines[2].kill()
	f.awaitRest(3, 3, 3*loadPartitions) // node 4 has taken its vote
	progress("the rebuild")
	f.run("node remove --yes 3", 0, "Node 3 has left")
	f.awaitHealthy()

	f.machines[1].kill()
	progress("another failure")
	f.await("cluster", 1, "Node 2 is fenced")
	successor := newMachine(t)
	successor.start("join", f.invite(""), "--replace", "2")
	f.awaitRest(3, 3, 3*loadPartitions)
	progress("its replacement")
	load.Finish(t)
}

func TestTwoOfThreeDisksAreLost(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	survivor := f.machines[0]
	survivor.start()
	f.grow(3, "")
	load, progress := f.startLoadAt(f.brokers(1), "", survivor.login()...)
	progress("three nodes")
	f.awaitRest(3, 3, 3*loadPartitions)
	f.run("cluster recover", 1, "this node is running")
	survivor.broker.stop()
	f.run("cluster recover --yes", 1, "needs no recovery")
	survivor.start()
	f.awaitRest(3, 3, 3*loadPartitions)

	// The survivor is in every ISR, so it has all that was acknowledged.
	for _, m := range f.machines {
		m.broker.Process.Kill()
	}
	survivor.kill()
	f.run("cluster recover --dry-run", 0, "gives up node 2,3", "What may be lost")
	f.run("cluster recover", 1, "--yes")
	f.run("cluster recover --yes", 0, "Node 1 is now the only voter")
	survivor.start()
	progress("the recovery")

	lost := f.machines[1]
	f.machines = f.machines[:1]
	f.grow(3, "")
	f.awaitRest(3, 3, 3*loadPartitions)
	progress("three nodes again")
	lost.run("serve", 0, `has given this node up; its files are kept`)
	load.Finish(t)
}

func TestRefusedJoinsChangeNothing(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	first := f.machines[0]
	first.start()
	f.run("invite", 1, "anyone who reaches this broker")
	revoked := f.invite("--open")
	used := f.invite("--uses 1")
	expired := f.invite("--ttl 3s")
	f.run("invite --revoke "+revoked, 0, "Revoked")
	second := newMachine(t)
	second.start("serve", "--set", "join.token="+used)
	f.await("invite --list", 0, "expired", "revoked", "used")
	valid := f.invite("")

	m := newMachine(t)
	refused := func(args, reason string) {
		t.Helper()
		m.run("join "+args, 1, "^oncelog: join: .*"+reason+".*\n$")
		if _, err := os.Stat(m.data); err == nil {
			t.Fatalf("join has created %s", m.data)
		}
	}
	refused(expired, "expired")
	refused(revoked, "revoked")
	refused(used, "used")
	refused(valid[:len(valid)-1], "mistyped")
	refused(strings.Replace(valid, "olj1-", "olj1-a", 1), "mistyped")
	refused("hello", "not a token")
	refused(valid+" --replace 1", "running")
	refused(valid+" --roles brokr", "--roles")

	other := newMachine(t)
	other.start()
	other.broker.stop()
	other.run("join "+valid, 1, "^oncelog: join: .*data of another cluster.*\n$")
	f.run("invite --list", 0, ` 2 +valid`)

	// The file is as a user saves the output of invite on Windows.
	file := filepath.Join(t.TempDir(), "token.txt")
	must(t, os.WriteFile(file, []byte("\ufeffRun this:\r\n  oncelog join "+valid+"\r\n"), 0o600))
	observer := newMachine(t)
	observer.run("join "+file+" --no-start --roles broker --rack b", 0, "as node 3")
	observer.run("join "+file+" --no-start", 0, "already")
	observer.start()
	f.await("cluster", 0, `(?m)^3 .* b .* broker +observer$`)

	first.kill()
	second.kill()
	refused(valid, "cannot join at 127.0.0.1:.*check the network")
}

// Clients without a login work until the last step, and those with one from the first.
func TestSecureARunningCluster(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	local := on(t, c.Node(2))
	other := on(t, c.Node(3))
	open, progress := o.startLoadAt(c.Addrs(), "open-")
	progress("the start")
	local.run("secure --keep-open", 0, "secure apply")
	local.run("secure apply", 0, "Node 1 logs in to the others")
	progress("secure apply")
	secured, progress := o.startLoadAt(c.Addrs(), "", workload.AdminOf(t, c.Node(2).Dir())...)
	other.run("secure status", 1, "127.0.0.1")
	other.run("secure close", 1, "--force")
	open.Finish(t)
	open.Close()

	other.run("secure close --force", 0)
	other.run("secure apply", 0, "Node 2 refuses clients without a login")
	progress("secure close")
	for _, n := range c.Nodes {
		on(t, n).run("secure status", 0)
		on(t, n).run(fmt.Sprint("user add user", n.ID()), 0)
		connect(t, n.Addr()).run("topic list", 1)
	}
	local.awaitHealthy()
	secured.Finish(t)
}

// Nothing from the open time admits a machine, and no step leaves a node behind.
func TestSecuredClusterStaysWhole(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	early := f.invite("")
	late := newMachine(t)
	late.run("join "+early+" --no-start --roles controller", 0)
	f.run("cluster", 0, "node 3 has joined, but has not started")
	f.run("secure --keep-open", 0)
	f.run("secure apply", 1, "node 3 is down")
	late.start()
	f.awaitRest(3, 3, 0)
	f.run("secure apply", 0)

	second := f.machines[1]
	second.run("secure close --force", 0)
	second.broker.stop()
	second.start()
	second.run("invite", 1, "still admits clients without a login")
	second.run("secure apply", 0)
	if out := second.run("secure apply", 0); strings.Contains(out, "Node ") {
		t.Errorf("a second run has restarted nodes:\n%s", out)
	}
	newMachine(t).run("join "+early, 1, "revoked")

	late.run("user passwd admin", 1, "only a controller")
	second.run("user passwd admin", 0)
	if _, err := os.Stat(late.data + "/secure/admin.password"); err == nil {
		t.Error("another node has got the admin's password")
	}
	f.await("user list", 0, "admin")
	second.run("invite", 0, "olj1-")
	for _, name := range []string{"ca.pem", "ca.key"} {
		must(t, os.Remove(filepath.Join(second.data, "secure", name)))
	}
	second.run("secure apply", 0)
	second.run("secure renew", 0)
	if second.secureFile("ca.pem") != late.secureFile("ca.pem") {
		t.Error("a node that has lost the authority's files has another authority")
	}
}

func TestJoinWithOwnCertificates(t *testing.T) {
	takeTurn(t)
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		return filepath.Join(dir, name)
	}
	ca, err := tlsconfig.NewAuthority("own", time.Hour)
	must(t, err)
	issue := func(name, host string) string {
		id, err := ca.Issue(pkix.Name{CommonName: name}, []string{host}, time.Hour)
		must(t, err)
		return " --cert " + write(name+".pem", id.CertPEM()) + " --key " +
			write(name+".key", id.KeyPEM())
	}
	f := newFleet(t)
	f.run("secure --ca "+write("ca.pem", ca.CertPEM())+issue("first", "127.0.0.1"), 0)
	f.machines[0].start()
	join := "join " + f.invite("--uses 1")
	m := newMachine(t)
	m.run(join, 1, "--cert")
	m.run(join+issue("other", "elsewhere"), 1, "would reject the certificate")
	m.start(strings.Fields(join + issue("second", "127.0.0.1"))...)
	m.await("cluster", 0, "is healthy: 2 nodes")
}

func TestSecureANewCluster(t *testing.T) {
	takeTurn(t)
	c := brokertest.NewCluster(t, 3, settings...)
	for _, n := range c.Nodes {
		n.WriteConfig()
	}
	on(t, c.Node(1)).run("secure", 0)
	for _, n := range c.Nodes[1:] {
		must(t, os.CopyFS(filepath.Join(n.Dir(), "secure"),
			os.DirFS(filepath.Join(c.Node(1).Dir(), "secure"))))
	}
	c.Start()
	o := on(t, c.Node(3))
	o.awaitHealthy()
	o.run("topic create orders", 0)
	o.run("user add alice", 0)
	o.run("secure status", 0)
	connect(t, c.Addrs()...).run("topic list", 1)
}
