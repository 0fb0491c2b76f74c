//go:build interop

package clustertools

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// stepTimeout bounds each wait for the cluster or its clients.
const stepTimeout = time.Minute

// A cluster is a set of nodes under a workload.
type cluster struct {
	*brokertest.Cluster
	t     *testing.T
	ctx   context.Context
	admin *kadm.Client
	load  *workload.Load
}

// newCluster prepares n nodes, which the caller may configure before they start. Internal topics
// get one replica, as on a single node.
func newCluster(t *testing.T, n int) *cluster {
	if os.Getenv("KAFKA_JARS") == "" {
		t.Skip("KAFKA_JARS is not set")
	}
	settings := append(workload.GroupSettings(),
		"min.insync.replicas=2", "group.initial.rebalance.delay.ms=0")
	for _, topic := range []string{
		"offsets.topic", "transaction.state.log", "share.coordinator.state.topic",
	} {
		settings = append(settings, topic+".num.partitions=3", topic+".replication.factor=1")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*stepTimeout)
	t.Cleanup(cancel)
	return &cluster{Cluster: brokertest.NewCluster(t, n, settings...), t: t, ctx: ctx}
}

func (c *cluster) connect() {
	c.admin = kadm.NewClient(workload.Brokers(c.Addrs()).NewClient())
	c.t.Cleanup(c.admin.Close)
}

// startLoad starts a workload on topics with one replica. Its clients know all nodes, including
// those that start later.
func (c *cluster) startLoad() {
	c.step("start", func() {
		c.connect()
		c.load = workload.New(c.ctx, workload.Options{
			Brokers: c.Addrs(), Strict: true, Replicas: 1, Timeout: 2 * stepTimeout,
			SessionTimeout: 6 * time.Second, Pause: 50 * time.Millisecond,
		})
		created, err := c.admin.CreateTopics(c.ctx, workload.Partitions, 1, nil, c.load.Topics()...)
		c.must(errors.Join(err, created.Error()))
		c.t.Cleanup(c.load.Close)
		c.load.Start()
	})
}

// step calls change and then blocks until every client has made progress.
func (c *cluster) step(name string, change func()) {
	c.t.Helper()
	began := time.Now()
	c.t.Log(name)
	change()
	changed := time.Now()
	stalled := c.load.Progress()
	c.await(func() error {
		if names := stalled(); len(names) > 0 {
			return fmt.Errorf("no progress of %v", names)
		}
		return nil
	})
	c.t.Logf("    took %.1f s, and the clients %.1f s more; the longest pause was %.2f s",
		changed.Sub(began).Seconds(), time.Since(changed).Seconds(),
		c.load.LongestPause().Seconds())
}

// finish ends the workload, checks its history and compares the replicas.
func (c *cluster) finish() {
	c.t.Helper()
	c.load.Finish(c.t)
	c.t.Log(c.load.Summary())
	c.compareReplicas()
}

func (c *cluster) compareReplicas() {
	c.t.Helper()
	out, err := c.exec(brokertest.Binary(c.t), "cluster", "verify", c.bootstrap())
	c.must(err)
	c.wantLines(out, `Read .* Partitions: [1-9]\d* equal, 0 different, 0 not compared in full`)
}

// kafka runs one of Kafka's tools, such as "metadata-quorum", and returns its output.
func (c *cluster) kafka(tool string, args ...string) string {
	c.t.Helper()
	out, err := c.tryKafka(tool, args...)
	c.must(err)
	return out
}

func (c *cluster) tryKafka(tool string, args ...string) (string, error) {
	// Some tools take the address only before their subcommand.
	return c.exec("../kafka/tool", append([]string{tool, c.bootstrap()}, args...)...)
}

func (c *cluster) exec(program string, args ...string) (string, error) {
	out, err := exec.CommandContext(c.ctx, program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %q: %w\n%s", program, args, err, out)
	}
	return string(out), err
}

// bootstrap returns the option that names the running brokers.
func (c *cluster) bootstrap() string {
	var addrs []string
	for _, n := range c.Nodes {
		if n.Running() && slices.Contains(c.Addrs(), n.Addr()) {
			addrs = append(addrs, n.Addr())
		}
	}
	return "--bootstrap-server=" + strings.Join(addrs, ",")
}

// wantLines fails the test unless each pattern matches the start of a line.
func (c *cluster) wantLines(out string, patterns ...string) {
	c.t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile("(?m)^" + p).MatchString(out) {
			c.t.Fatalf("no line matches %q:\n%s", p, out)
		}
	}
}

func (c *cluster) await(check func() error) {
	c.t.Helper()
	testenv.Eventually(c.t, stepTimeout, check)
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
