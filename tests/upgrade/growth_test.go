package upgrade

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// turns admits a cluster for each processor. With more, busy nodes would suspect each other.
var turns = make(chan struct{}, runtime.GOMAXPROCS(0))

func takeTurn(t *testing.T) {
	t.Parallel()
	turns <- struct{}{}
	t.Cleanup(func() { <-turns })
}

// operate runs a command of the binary against a cluster.
func operate(t *testing.T, c *brokertest.Cluster, line string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	args := append(strings.Fields(line), "--bootstrap-server", strings.Join(c.Addrs(), ","))
	out, err := exec.CommandContext(ctx, brokertest.Binary(t), args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), err
}

// change runs commands, and compares the replicas once the cluster is healthy.
func change(t *testing.T, c *brokertest.Cluster, lines ...string) {
	t.Helper()
	for _, line := range lines {
		_, err := operate(t, c, line)
		noError(t, err)
	}
	testenv.Eventually(t, time.Minute, func() error {
		_, err := operate(t, c, "cluster")
		return err
	})
	_, err := operate(t, c, "cluster verify")
	noError(t, err)
}

// kill blocks until no running broker sends clients to the node.
func kill(t *testing.T, c *brokertest.Cluster, id int32) {
	c.Node(id).Kill()
	for _, n := range c.Nodes {
		if !n.Running() || !slices.Contains(c.Addrs(), n.Addr()) {
			continue
		}
		seed := client(t, &n.Broker).SeedBrokers()[0]
		testenv.WaitFor(t, time.Minute, "fencing", func() bool {
			resp, err := new(kmsg.MetadataRequest).RequestWith(t.Context(), seed)
			return err == nil && !slices.ContainsFunc(resp.Brokers,
				func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == id })
		})
	}
}

// grow makes three nodes of the fixture in dir, and kills the first. It returns another.
func grow(t *testing.T, dir string) *brokertest.Broker {
	c := brokertest.NewCluster(t, 1, settings...)
	c.Add("broker,controller")
	c.Add("broker,controller")
	for _, n := range c.Nodes {
		n.Bootstrap(c.Nodes...)
	}
	noError(t, os.Rename(filepath.Join(dir, "data"), c.Node(1).Dir()))
	c.Start()
	change(t, c, "cluster add-voter 2", "cluster add-voter 3", "replicas --all 3")
	kill(t, c, 1)
	return &c.Node(3).Broker
}

func TestEarlierReleasesGrow(t *testing.T) {
	t.Parallel()
	fixtures, _ := filepath.Glob("testdata/*.zip")
	for _, fixture := range fixtures {
		t.Run(filepath.Base(fixture), func(t *testing.T) {
			takeTurn(t)
			dir := unpack(t, fixture)
			b := grow(t, dir)
			cl := client(t, b)
			compare(t, dir, "data.txt", describeData(t, cl))
			compare(t, dir, "settings.txt", describeSettings(t, cl))
			checkTransactions(t, b)
		})
	}
	t.Run("users", func(t *testing.T) {
		takeTurn(t)
		cl := client(t, grow(t, unpack(t, withUsers)), kgo.ConsumeTopics("orders"))
		checkUsersAndQuotas(t, cl)
		consume(t, cl, 1)
	})
}

// extend gives a static cluster a fourth broker with replicas, and another third voter.
func extend(t *testing.T, c *brokertest.Cluster) {
	t.Helper()
	if len(c.Nodes) == 3 {
		c.Add("broker")
	}
	c.Add("controller")
	c.Start()
	change(t, c, "replicas --all --nodes 2,3,4", "cluster add-voter 5", "cluster remove-voter 1")
}

func TestEarlierClustersChange(t *testing.T) {
	t.Parallel()
	fixtures, _ := filepath.Glob("testdata/cluster/*.zip")
	if len(fixtures) == 0 {
		t.Fatal("no fixtures")
	}
	for _, fixture := range fixtures {
		t.Run(filepath.Base(fixture), func(t *testing.T) {
			takeTurn(t)
			dir := unpack(t, fixture)
			c := brokertest.NewCluster(t, 3, settings...)
			for _, n := range c.Nodes {
				noError(t, os.Rename(filepath.Join(dir, fmt.Sprint(n.ID())), n.Dir()))
			}
			c.Start()
			extend(t, c)
			change(t, c, "node cordon 1")
			kill(t, c, 1)
			kill(t, c, 2)
			var lines []string
			for _, r := range consume(t, client(t, &c.Node(4).Broker, kgo.ConsumeTopics("orders"),
				kgo.FetchIsolationLevel(kgo.ReadCommitted())), 6) {
				lines = append(lines, string(r.Value))
			}
			want := strings.Repeat("committed\n", 3) + strings.Repeat("late\n", 3)
			if got := sortedLines(lines); got != want {
				t.Errorf("records:\n%s", got)
			}
		})
	}
}
