package operations

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

// Each node has a replica of every partition, so none can be removed.
func TestRevokedKeyEndsAlthoughItsNodeStays(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	f.fill()
	first := f.machines[0]
	stolen := f.machines[2]
	token := f.invite("")
	f.run("secure revoke --node 1", 1, "run this on another node")
	f.run("secure revoke --node 9", 1, "has no node 9")
	f.run("secure revoke --node 3", 1, "pass --force")
	stolen.kill()
	f.await("cluster", 1, "Node 3 is")
	f.run("secure revoke --node 2 --force", 1, "no majority")
	f.run("secure revoke --node 3", 0, "A node whose key was revoked may have the authority's key")
	if got := first.loginsFrom(stolen.data); got != nil {
		t.Errorf("the stolen files allow %v", got)
	}
	newMachine(t).run("join "+token+" --no-start", 1, "has been revoked")
	f.run("secure rotate nodes", 0)
	token = f.invite("")
	f.run("secure revoke --node 9 --force", 0)
	newMachine(t).run("join "+token+" --no-start", 1, "has been revoked")

	stolen.start("join", f.invite(""))
	f.await("cluster", 0, "is healthy: 3 nodes")
	stolen.await("consume orders", 0, "^paid\n")
}

func TestReplacedDiskGetsNoKey(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	old := f.machines[2]
	old.kill()
	f.await("cluster", 1, "Node 3 is")
	successor := newMachine(t)
	successor.start("join", f.invite(""), "--replace", "3")
	f.await("cluster", 0, "is healthy: 3 nodes")
	successor.kill()
	f.await("cluster", 1, "Node 3 is")
	old.run("join "+f.invite("")+" --no-start", 1, "has another disk")
	successor.start()
	f.await("cluster", 0, "is healthy: 3 nodes")
}

func TestNodeWithoutItsPolicyDoesNotStart(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	voter := f.machines[0]
	voter.start()
	f.grow(2, "")
	f.fill()
	trusted := voter.secureFile("ca.pem")
	voter.broker.stop()
	must(t, os.RemoveAll(filepath.Join(voter.data, "secure")))
	voter.run("serve", 1, `lacks the directory "secure"`)
	key := filepath.Join(voter.data, "node.key")
	must(t, os.Rename(key, key+".away"))
	voter.run("serve", 1, `lacks the directory "secure"`)
	must(t, os.Rename(key+".away", key))

	voter.run("secure", 0)
	voter.start()
	voter.await("consume orders", 0, "^paid\n")
	f.await("cluster", 0, "is healthy: 2 nodes")
	if voter.secureFile("ca.pem") != trusted {
		t.Error("the node has another authority")
	}
}

// awaitDisconnection waits until a client that cannot connect again has lost its connection.
func awaitDisconnection(t *testing.T, client *kgo.Client) {
	testenv.WaitFor(t, timeout, "the connection to end",
		func() bool { return client.Ping(t.Context()) != nil })
}

func TestConnectionsEndWithTheAdminsPasswordAndWithTheAuthority(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	m := f.machines[0]
	m.start()
	f.grow(2, "")
	for _, lines := range [][]string{
		{"secure rotate authority", "secure rotate authority --switch"}, {"user passwd admin"},
	} {
		client := workload.Brokers{m.addr}.NewClient(append(m.login(), kgo.RequestRetries(0))...)
		defer client.Close()
		must(t, client.Ping(t.Context()))
		for _, line := range lines {
			f.run(line, 0)
		}
		awaitDisconnection(t, client)
	}
}

// The other nodes take nothing from a key that has been replaced, and must still stop its disk.
func TestVotersWithOutdatedKeysDoNotLead(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	old := snapshot(t, f.machines[:2]...)
	f.fill()
	f.run("secure rotate nodes", 0)
	crash(t, f.machines[:2]...)
	for i, m := range f.machines[:2] {
		m.putBack(old[i])
		m.launch("serve")
	}
	for _, m := range f.machines[:2] {
		m.broker.awaitLine("does not know this node's key")
		m.broker.awaitLine("lacks")
	}
	for _, m := range f.machines[:2] {
		if strings.Contains(readFile(t, m.broker.log), "this node is the active controller") {
			t.Error("a voter leads without the records of the third")
		}
	}
}

func TestFirstNodeWithAnOutdatedKeyDoesNotGoOnAlone(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	first := f.machines[0]
	first.start()
	f.invite("")
	f.await("secure status", 0, "own key")
	old := snapshot(t, first)
	f.grow(3, "")
	f.awaitRest(3, 3, 0)
	f.run("secure rotate nodes", 0)
	first.kill()
	first.putBack(old[0])
	// It ends if it has elected itself before another node has called it, and waits otherwise.
	first.expects = "stopping after a fatal error"
	first.launch("serve")
	if strings.Contains(first.broker.awaitLine("gone back in time"), "waiting, because") {
		if strings.Contains(readFile(t, first.broker.log), "msg=ready") {
			t.Error("the node has opened its ports")
		}
		return
	}
	err := first.broker.Wait()
	if first.broker.ProcessState.ExitCode() != 1 {
		t.Errorf("the node has ended with %v", err)
	}
}

func TestOnlyNodeMendsItsCredentials(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	m := f.machines[0]
	m.start()
	f.invite("")
	f.await("secure status", 0, "own key")
	for _, lose := range []func(string) error{
		os.Remove, func(name string) error { return os.Truncate(name, 0) },
	} {
		for _, name := range []string{"secure/cluster.json", "node.key"} {
			m.broker.stop()
			must(t, lose(filepath.Join(m.data, name)))
			m.start()
			f.run("secure rotate nodes", 0)
		}
	}
}

func TestOnlyVoterFromBeforeTheKeysDoesNotLead(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	voter := f.machines[0]
	old := snapshot(t, voter)
	f.run("secure", 0)
	f.run("secure apply", 0)
	voter.kill()
	voter.putBack(old[0])
	voter.launch("serve")
	voter.broker.awaitLine("gone back in time")
	if strings.Contains(readFile(t, voter.broker.log), "msg=ready") {
		t.Error("the node has opened its ports")
	}
}

func TestPolicyOfAnotherClusterIsNotAdopted(t *testing.T) {
	takeTurn(t)
	var clusters []*machine
	for range 2 {
		f := newFleet(t)
		f.run("secure", 0)
		f.machines[0].start()
		f.invite("")
		f.await("secure status", 0, "own key")
		clusters = append(clusters, f.machines[0])
	}
	own := clusters[0]
	other := clusters[1]
	other.run("secure rotate nodes", 0)
	trusted := own.secureFile("ca.pem")
	own.broker.stop()
	dir := filepath.Join(own.data, "secure")
	must(t, os.RemoveAll(dir))
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(other.data, "secure"))))
	own.start()
	if got := own.loginsFrom(other.data); got != nil || own.secureFile("ca.pem") != trusted {
		t.Errorf("the other cluster's files allow %v, or its authority is in use", got)
	}
}

func TestConnectionEndsWithItsDelegationToken(t *testing.T) {
	takeTurn(t)
	m := newMachine(t, "delegation.token.secret.key=secret")
	m.run("secure", 0)
	m.start()
	admin := workload.Brokers{m.addr}.NewClient(m.login()...)
	defer admin.Close()
	token, err := kadm.NewClient(admin).CreateDelegationToken(t.Context(),
		kadm.CreateDelegationToken{})
	must(t, err)
	login := scram.Auth{
		User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true,
	}
	client := workload.Brokers{m.addr}.NewClient(m.login()[0], kgo.RequestRetries(0),
		kgo.SASL(login.AsSha512Mechanism()))
	defer client.Close()
	must(t, client.Ping(t.Context()))
	_, err = kadm.NewClient(admin).ExpireDelegationToken(t.Context(), token.HMAC, 0)
	must(t, err)
	awaitDisconnection(t, client)
}

func TestInterruptedChangeOfTheAdminsPasswordLeavesTheValidOne(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	m := f.machines[0]
	m.start()
	f.invite("")
	f.await("secure status", 0, "own key")
	valid := m.secureFile("admin.password")
	for _, files := range [][2]string{{valid, "never-committed"}, {"replaced", valid}} {
		m.broker.stop()
		for i, name := range []string{"admin.password", "admin.pending"} {
			must(t, os.WriteFile(filepath.Join(m.data, "secure", name), []byte(files[i]), 0o600))
		}
		m.start()
		f.await("secure status", 0, "own key")
		if got := m.secureFile("admin.password"); got != valid {
			t.Errorf("the file has %q", got)
		}
	}
}
