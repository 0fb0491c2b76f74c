package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// formatWithPolicy is the first data format in which "secure" sets up a cluster.
const formatWithPolicy = 6

// TestRollingUpgradeOfASecuredCluster takes three nodes from their shared password to keys of their
// own, while clients with the first files run transactions.
func TestRollingUpgradeOfASecuredCluster(t *testing.T) {
	if *rollFrom == "" {
		t.Skip("needs -roll-from")
	}
	earlier := buildRelease(t, *rollFrom)
	if dataFormat(t, earlier) < formatWithPolicy {
		t.Skip("that release cannot secure a cluster")
	}
	r := newRoll(t, earlier)
	policyOf := func(n *brokertest.Node) string { return filepath.Join(n.Dir(), "secure") }
	first := r.Node(1)
	out, err := exec.Command(earlier, "secure", "--config", first.WriteConfig()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, n := range r.Nodes[1:] {
		noError(t, os.CopyFS(policyOf(n), os.DirFS(policyOf(first))))
	}
	r.start(workload.AdminOf(t, first.Dir())...)
	load := r.startLoad("", 0)
	shared, err := os.ReadFile(filepath.Join(policyOf(first), "node.password"))
	noError(t, err)
	admitsShared := func() bool {
		login := plain.Auth{User: "oncelog-node", Pass: strings.TrimSpace(string(shared))}
		cl := workload.Brokers(r.Addrs()).NewClient(trustAuthority(t, first),
			kgo.SASL(login.AsMechanism()))
		defer cl.Close()
		return cl.Ping(r.ctx) == nil
	}
	on := func(n *brokertest.Node) *site {
		return &site{Broker: &n.Broker, t: t, flags: []string{"--config", n.WriteConfig()}}
	}
	restart := func(n *brokertest.Node, binary string) {
		n.Stop()
		n.SetBinary(binary)
		n.Restart()
		r.await(func() error {
			_, err := on(n).try("cluster", 0)
			return err
		})
		r.awaitProgress(load)
	}

	current := brokertest.Binary(t)
	restart(first, current)
	_, err = on(first).try("secure apply", 0, "keys of their own once node 2 is upgraded")
	noError(t, err)
	restart(first, earlier)
	for _, n := range r.Nodes {
		restart(n, current)
	}
	_, err = on(first).try("secure apply", 0, "Each node has a key of its own")
	noError(t, err)
	restart(r.Node(2), current)
	if !admitsShared() {
		t.Error("the shared password has ended before it was retired")
	}
	on(first).run("secure retire")
	if admitsShared() {
		t.Error("the shared password is still valid")
	}
	on(r.Node(3)).run("secure rotate nodes")
	for _, n := range r.Nodes {
		restart(n, current)
		cmd := brokertest.Command{Line: "topic list", Timeout: time.Minute, Args: []string{
			"-b", n.Addr(), "--command-config", filepath.Join(policyOf(n), "admin.properties"),
		}}
		_, err := cmd.Try(t, 0)
		noError(t, err)
	}
	load.Finish(t)
}
