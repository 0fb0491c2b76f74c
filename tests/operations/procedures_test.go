package operations

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

// steadyLeaders keeps a node that is slow on a busy machine from losing its partitions.
const steadyLeaders = "broker.suspicion.timeout.ms=0"

func TestRestartOneByOne(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t, steadyLeaders)
	for _, n := range c.Nodes {
		n.Stop()
		o.await("cluster", 1, fmt.Sprintf(`(?m)^%d +%s +- +fenced`, n.ID(), n.Addr()),
			fmt.Sprintf(`Under-replicated: 3 partitions\n.*\n +node %d is fenced\n`, n.ID()))
		o.await("kafka-topics --describe --under-replicated-partitions", 0,
			`(?s)(Isr: \d,\d\t.*){3}`)
		o.produce()
		(&operator{t: t}).run("check "+n.Dir(), 0, "0 errors, 0 warnings")
		n.Restart()
		on(t, n).run("health", 0, "ready")
		on(t, n).run("health --set http.listener=", 0, "ready")
		on(t, n).awaitHealthy()
	}
	o.run("kafka-leader-election --election-type preferred --all-topic-partitions", 0,
		`Successfully completed leader election \(PREFERRED\) for partitions orders-`)
	o.await("cluster", 0, `(?s)( 1 +1 +3 +broker,controller +voter\n.*){3}`)
	o.run("kafka-leader-election --election-type preferred --topic orders --partition 0", 0,
		"Valid replica already elected for partitions orders-0")
	o.wantAll()
}

func TestReplaceADeadNode(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	o.run("cluster replace 3", 1, "node 3 is running")
	o.run("cluster replace 4", 1, "no node 4")
	dead := c.Node(3)
	dead.Kill()
	dead.Wipe()
	o.await("cluster", 1, "Node 3 is fenced")
	o.produce()
	dead.Launch()
	if log := dead.WaitRefused(); !strings.Contains(log, "cluster replace 3") {
		t.Errorf("the refusal does not name the fix:\n%s", log)
	}
	o.await("cluster replace 3", 0, "Node 3 is no longer registered")
	o.await("cluster", 1, "Node 3 is not registered")
	o.run("cluster replace 3", 0, "Node 3 was not registered")
	dead.Restart()
	o.awaitHealthy()

	// The new node counts as a voter and as a replica, and it has the old records.
	c.Node(1).Kill()
	o.await("cluster", 1, "Node 1 is fenced", "controller")
	o.produce()
	dead.Stop()
	(&operator{t: t}).run("check "+dead.Dir(), 0, fmt.Sprint(" ", len(o.lines), " records"))
}

func TestReplaceProtectsTheOnlyCopy(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	o.run("kafka-topics --create --topic lone --replica-assignment 3", 0)
	c.Node(3).Kill()
	o.await("cluster", 1, `Offline.*\n +lone-0\n +node 3 is fenced\n +eligible to lead: 3`)
	o.run("cluster replace 3", 1, "only complete copy of lone-0")
	c.Node(3).Wipe()
	o.run("cluster replace 3 --force", 0)
	c.Node(3).Restart()
	o.await("kafka-topics --describe --topic orders", 0, `(?s)(Isr: \d,\d,\d\t.*){3}`)
	_, _ = o.try("kafka-leader-election --election-type unclean --all-topic-partitions", "", 0)
	o.awaitHealthy()
}

func TestLostMajority(t *testing.T) {
	t.Parallel() // mostly waits for timeouts
	c, o := startCluster(t, steadyLeaders)
	own := regexp.MustCompile(`Partition: (\d)\tLeader: 1`).
		FindStringSubmatch(o.run("kafka-topics --describe --topic orders", 0, "Leader: 1"))[1]
	c.Node(2).Kill()
	c.Node(3).Kill()
	o.await("cluster", 1, "There is no controller", "Node 3 (cannot be reached|is fenced)")
	o.run("cluster replace 3", 1, "no controller")
	on(t, c.Node(1)).await("health", 1, "no controller")
	o.run("kafka-console-consumer --topic orders --offset earliest --max-messages 1 "+
		"--timeout-ms 20000 --partition "+own, 0, "record-")
	c.Node(2).Restart()
	o.produce()
	o.await("cluster", 1, "Node 3 is fenced", `Under-replicated: 3 partitions\n.*\n.*fenced\n$`)
	o.wantAll()

	// Two disks are lost permanently: the records of the last one go into a single node.
	c.Kill()
	dir := t.TempDir()
	(&operator{t: t}).run(fmt.Sprintf("import --copy --set log.dirs=%s %s",
		filepath.Join(dir, "data"), c.Node(1).Dir()), 0, "imported 1 topics with 3 partitions")
	single := connect(t, brokertest.StartIn(t, dir).Addr())
	single.lines = o.lines
	single.wantAll()
}

func TestForeignNodesAreRejectedInOneLine(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	refused := func(n *brokertest.Node, pattern string) {
		t.Helper()
		n.Launch()
		lines := strings.Split(strings.TrimSpace(n.WaitRefused()), "\n")
		if last := lines[len(lines)-1]; !regexp.MustCompile(pattern).MatchString(last) {
			t.Errorf("no match for %q in %s", pattern, last)
		}
	}
	n := c.Node(3)
	n.Stop()
	kept := n.Dir() + ".kept"
	must(t, os.Rename(n.Dir(), kept))
	on(t, n).run("kafka-storage format --cluster-id 7Hq2vXkTQ1eYb0sLr3mWdg", 0)
	refused(n, "cluster.*7Hq2vXkTQ1eYb0sLr3mWdg")
	n.Wipe()
	n.Set("node.id=2")
	refused(n, "node.*2")
	n.Wipe()
	n.Set("node.id=3")
	must(t, os.Rename(kept, n.Dir()))
	n.Restart()
	o.awaitHealthy()
	o.wantAll()
}

func TestOfflineCommandsLeaveAMemberAlone(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	n := c.Node(2)
	n.Stop()
	metadata := filepath.Join(n.Dir(), "raft", "metadata.db")
	before := readFile(t, metadata)
	local := on(t, n)
	local.run("user add alice", 1, "is not secured")
	local.run("import "+c.Node(1).Dir(), 1, "^oncelog: import: .*single node.*\n$")
	local.run("repair", 1, "^oncelog: repair: .*cluster replace 2.*\n$")
	// The same without the signs of a cluster outside the metadata.
	must(t, os.Remove(filepath.Join(n.Dir(), "quorum.properties")))
	bare := &operator{t: t, args: []string{"--set", "node.id=2", "--set", "log.dirs=" + n.Dir()}}
	bare.run("import "+c.Node(1).Dir(), 1, "single.node")
	bare.run("repair", 0, "nothing to repair")
	(&operator{t: t}).run("dump "+metadata, 0, "orders")
	if readFile(t, metadata) != before {
		t.Error("the metadata has changed")
	}
	damaged := strings.ReplaceAll(before, "orders", "ordErs")
	must(t, os.WriteFile(metadata, []byte(damaged), 0o600))
	bare.run("repair", 1, "cluster replace 2")
	must(t, os.WriteFile(metadata, []byte(before), 0o600))
	bare.run("--set listeners=PLAINTEXT://127.0.0.1:0 --set http.listener=", 1, "voters")
	local.run("secure", 0, "STILL OPEN") // and has no effect before it is applied to all nodes
	n.Restart()
	o.awaitHealthy()
}

func TestToolsAndMetricsCoverAllNodes(t *testing.T) {
	takeTurn(t)
	c, all := startCluster(t)
	o := connect(t, c.Node(2).Addr())
	groups := []string{"a", "b", "c"} // one for each partition of __consumer_offsets
	for _, g := range groups {
		o.run("kafka-consumer-groups --reset-offsets --topic orders --to-earliest --execute "+
			"--group "+g, 0, `(?s)(orders.*){3}`)
	}
	o.run("kafka-consumer-groups --list", 0, "^a\nb\nc\n$")
	o.run("kafka-consumer-groups --describe --all-groups", 0, `(?s)(orders +\d +0 +[1-9].*){9}`)
	o.run("kafka-metadata-quorum describe --replication", 0, `(?s)Leader.*Follower.*Follower`)
	o.run("kafka-broker-api-versions", 0, `(?s)(\) -> \(\n.*){3}`)
	o.run("kafka-configs --describe --all --broker 3", 0, `node.id=3 `)
	o.run("cub kafka-ready 3 10", 0)
	lag := regexp.MustCompile(`(?m)^oncelog_consumer_group_lag_messages\S+ (\d+)$`)
	series := 0
	total := 0
	for _, n := range c.Nodes {
		for _, m := range lag.FindAllStringSubmatch(get(t, n.URL()+"/metrics"), -1) {
			var records int
			fmt.Sscan(m[1], &records)
			series++
			total += records
		}
	}
	if series != 3*len(groups) || total != len(all.lines)*len(groups) {
		t.Errorf("%d series with a lag of %d", series, total)
	}
	if page := get(t, c.Node(2).URL()); !strings.Contains(page, "1, 2 (this one), 3") {
		t.Error(page)
	}
	var status struct {
		Healthy    bool
		Controller int
		Nodes      []struct{ State string }
	}
	must(t, json.Unmarshal([]byte(o.await("cluster --json", 0)), &status))
	if !status.Healthy || status.Controller < 1 || len(status.Nodes) != 3 {
		t.Errorf("%+v", status)
	}
}
