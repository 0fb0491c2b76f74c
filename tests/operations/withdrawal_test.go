package operations

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/internal/enroll"
	"oncelog/internal/nodekey"
	"oncelog/internal/testenv"
	"oncelog/security/setup"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// secrets returns a part of the authority's key, and the admin's password.
func (m *machine) secrets() []string {
	return []string{
		strings.Split(m.secureFile("ca.key"), "\n")[1],
		strings.TrimSpace(m.secureFile("admin.password")),
	}
}

// filesIn returns the contents of the files below a directory, by path.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var data []byte
			data, err = os.ReadFile(path)
			files[path] = string(data)
		}
		if errors.Is(err, fs.ErrNotExist) { // A running node has renamed it.
			return nil
		}
		return err
	}))
	if len(files) == 0 {
		t.Fatalf("%s is empty", dir)
	}
	return files
}

func wantNoSecrets(t *testing.T, dir string, secrets []string) {
	t.Helper()
	for path, text := range filesIn(t, dir) {
		if slices.ContainsFunc(secrets, func(s string) bool { return strings.Contains(text, s) }) {
			t.Errorf("%s has a secret", path)
		}
	}
}

// loginsFrom tries whatever looks like a key or a password in a directory at the machine. It
// returns the kinds of logins that succeed.
func (m *machine) loginsFrom(dir string) (kinds []string) {
	looksRandom := regexp.MustCompile(`(?m)(?:^|password=)"?([\w-]{20,64})"?;?$`)
	users := []string{"admin", "oncelog-node"}
	var passwords []string
	for _, text := range filesIn(m.t, dir) {
		for _, match := range looksRandom.FindAllStringSubmatch(text, -1) {
			passwords = append(passwords, match[1])
		}
		key, err := nodekey.Parse([]byte(text))
		if err != nil {
			continue
		}
		users = append(users, "oncelog-node-"+nodekey.ID(key.Public()))
		if m.admitsKey(key) {
			kinds = append(kinds, "key")
		}
	}
	for _, password := range slices.Compact(slices.Sorted(slices.Values(passwords))) {
		mechanisms := []sasl.Mechanism{plain.Auth{User: users[1], Pass: password}.AsMechanism()}
		for _, user := range users {
			login := scram.Auth{User: user, Pass: password}
			mechanisms = append(mechanisms, login.AsSha512Mechanism())
		}
		if slices.ContainsFunc(mechanisms, m.admits) {
			kinds = append(kinds, "password")
		}
		if client, err := setup.Dial(m.t.Context(), m.addr, enroll.NewKey(password)); err == nil {
			client.Close()
			kinds = append(kinds, "token")
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(kinds)))
}

func (m *machine) admitsKey(key *nodekey.Key) bool {
	own, err := nodekey.Parse([]byte(readFile(m.t, filepath.Join(m.data, "node.key"))))
	must(m.t, err)
	socket, err := net.Dial("tcp", m.addr)
	must(m.t, err)
	defer socket.Close()
	_, err = key.Connect(m.t.Context(), socket, nodekey.Pins{Keys: [][]byte{own.Public()}})
	if !errors.Is(err, nodekey.ErrRefused) {
		must(m.t, err)
	}
	return err == nil
}

func (m *machine) admits(mechanism sasl.Mechanism) bool {
	trust := m.login()[0]
	client := workload.Brokers{m.addr}.NewClient(trust, kgo.SASL(mechanism), kgo.RequestRetries(0))
	defer client.Close()
	return client.Ping(m.t.Context()) == nil
}

func TestFilesOfARemovedMachineAdmitNobody(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	first := f.machines[0]
	lost := f.machines[2]
	lost.kill()
	if got := first.loginsFrom(lost.data); !slices.Equal(got, []string{"key", "password"}) {
		t.Fatalf("the files of a member allow %v", got)
	}
	f.await("cluster", 1, "Node 3 is")
	f.run("node remove --yes 3", 0)
	if got := first.loginsFrom(lost.data); got != nil {
		t.Errorf("the files of a removed node allow %v", got)
	}
	f.await("secure status", 0, "has had the authority's key")
}

func TestNodeWithoutALoginCannotJoinAClusterThatIsKeptOpen(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	first := f.machines[0]
	f.run("secure --keep-open", 0)
	f.run("secure apply", 0)
	listener := regexp.MustCompile(`CONTROLLER://(.*)`)
	controller := listener.FindStringSubmatch(readFile(t, first.file))
	stranger := newMachine(t, "node.id=9", "process.roles=broker",
		"listeners=PLAINTEXT://"+brokertest.FreeAddr(t),
		"controller.quorum.bootstrap.servers="+controller[1])
	stranger.launch("serve")
	stranger.broker.awaitLine("waiting for the controllers")

	f.run("secure close --force", 0)
	f.run("secure apply", 0)
	f.await("cluster", 0, "is healthy: 2 nodes")
	if _, err := os.Stat(filepath.Join(stranger.data, "secure")); err == nil {
		t.Error("the stranger has got a policy")
	}
}

func TestDirectoryFromTheOpenTimeOpensNoPort(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.awaitRest(3, 3, 0)
	f.run("secure --keep-open", 0)
	f.run("secure apply", 0)
	third := f.machines[2]
	old := snapshot(t, third)
	f.run("secure close --force", 0)
	f.run("secure apply", 0)

	third.kill()
	third.putBack(old[0])
	third.launch("serve")
	anonymous := workload.Brokers{third.addr}.NewClient(kgo.RequestRetries(0))
	defer anonymous.Close()
	testenv.Eventually(t, timeout, func() error {
		if anonymous.Ping(t.Context()) == nil {
			t.Fatal("the node serves a client without a login")
		}
		_, err := third.try("secure status", "", 0, "Secured and running")
		return err
	})
	f.awaitRest(3, 3, 0)
}

func TestNodeWithAnOutdatedKeyJoinsAgainWithItsData(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	f.fill()
	third := f.machines[2]
	old := snapshot(t, third)
	f.run("secure rotate nodes", 0)
	if got := f.machines[0].loginsFrom(old[0]); got != nil {
		t.Errorf("a copy from before the rotation allows %v", got)
	}

	third.kill()
	third.putBack(old[0])
	third.launch("serve")
	third.broker.awaitLine("with a new token, which keeps its data")
	third.broker.stop()
	f.await("cluster", 1, "Node 3 is")
	third.start("join", f.invite(""))
	f.await("cluster", 0, "is healthy: 3 nodes")
	third.await("consume orders", 0, "^paid\n")
}

func TestCopyOfThePolicyDoesNotResetThePassword(t *testing.T) {
	takeTurn(t)
	c := brokertest.NewCluster(t, 3, settings...)
	for _, n := range c.Nodes {
		n.WriteConfig()
	}
	first := on(t, c.Node(1))
	first.run("secure", 0)
	policy := filepath.Join(t.TempDir(), "secure")
	must(t, os.CopyFS(policy, os.DirFS(filepath.Join(c.Node(1).Dir(), "secure"))))
	give := func(n *brokertest.Node) {
		must(t, os.CopyFS(filepath.Join(n.Dir(), "secure"), os.DirFS(policy)))
	}
	give(c.Node(2))
	give(c.Node(3))
	c.Start()
	old := workload.Brokers(c.Addrs()).NewClient(workload.AdminOf(t, filepath.Dir(policy))...)
	defer old.Close()
	first.await("cluster", 0, "is healthy: 3 nodes")
	first.run("user passwd admin", 0)

	replaced := c.Node(3)
	replaced.Kill()
	replaced.Wipe()
	tools := &operator{t: t, args: []string{
		"--bootstrap-server", c.Node(1).Addr(),
		"--command-config", filepath.Join(c.Node(1).Dir(), "secure", "admin.properties"),
	}}
	tools.await("kafka-cluster unregister --id 3", 0)
	give(replaced)
	replaced.Restart()
	first.awaitHealthy()
	if old.Ping(t.Context()) == nil {
		t.Error("the first password is in force again")
	}
	first.run("secure retire", 0)
	on(t, replaced).await("user list", 0, "admin")
}

func TestSpentTokenGetsNothing(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	used := f.invite("--uses 1")
	newMachine(t).run("join "+used+" --no-start", 0)
	revoked := f.invite("")
	f.run("invite --revoke "+revoked, 0)
	expired := f.invite("--ttl 1s")
	f.await("invite --list", 0, "expired")
	for _, text := range []string{used, revoked, expired} {
		token, err := enroll.ParseToken(text)
		must(t, err)
		client, err := setup.Dial(t.Context(), token.Addresses[0], token.Key())
		must(t, err)
		for _, op := range []string{
			enroll.OpLayout, enroll.OpJoin, enroll.OpNodes, enroll.OpSecure, enroll.OpReport,
		} {
			resp, err := client.Call(t.Context(), enroll.Request{Op: op})
			if err == nil || resp.Payload != nil || resp.Record != nil {
				t.Errorf("%s yields %+v, %v", op, resp, err)
			}
		}
		client.Close()
	}
}
