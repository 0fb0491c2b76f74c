package upgrade

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

var rollFrom = flag.String("roll-from", "", "the release that TestRollingUpgrade starts from")

// buildRelease builds the broker of a version in the file releases, or else of a git revision. An
// absolute path names a binary.
func buildRelease(t *testing.T, version string) string {
	if filepath.IsAbs(version) {
		return version
	}
	releases, err := os.ReadFile("releases")
	noError(t, err)
	commit := version
	for line := range strings.Lines(string(releases)) {
		if rest, ok := strings.CutPrefix(line, version+" "); ok {
			commit = strings.TrimSpace(rest)
		}
	}
	dir := t.TempDir()
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "-o", filepath.Join(dir, "tree.tar"), commit},
		{"tar", "-C", dir, "-xf", filepath.Join(dir, "tree.tar")},
		// With -trimpath, the build cache serves a package whatever directory it is in.
		{"env", "CGO_ENABLED=0", "go", "-C", dir, "build", "-trimpath", "./cmd/broker"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	return filepath.Join(dir, "broker")
}

// formatWithChanges is the first data format in which a cluster can move replicas and votes.
const formatWithChanges = 5

// dataFormat returns the newest data format of a binary.
func dataFormat(t *testing.T, binary string) int {
	out, err := exec.Command(binary, "version").Output()
	noError(t, err)
	_, formats, _ := strings.Cut(string(out), "formats: ")
	var format int
	_, err = fmt.Sscanf(formats, "data %d", &format)
	noError(t, err)
	return format
}

// TestRollingUpgrade restarts three nodes one by one, while transactions and a classic group run.
// The new features and all changes of the cluster must wait for the last node. Until then, a node
// can go back. Groups of all types then run beside the first load, while the cluster is extended.
// A release that knows those changes does not delay them, and a node can go back to it afterwards.
func TestRollingUpgrade(t *testing.T) {
	if *rollFrom == "" {
		t.Skip("needs -roll-from")
	}
	earlier := buildRelease(t, *rollFrom)
	knowsChanges := dataFormat(t, earlier) >= formatWithChanges
	for name, place := range map[string]int{"controller first": 0, "controller last": 2} {
		t.Run(name, func(t *testing.T) {
			r := startRoll(t, earlier)
			old := r.startLoad("old-", 0)
			order := slices.Clone(r.Nodes)
			active := r.controller() - 1
			order[place], order[active] = order[active], order[place]
			first := func() kmsg.Requestor { return client(t, &order[0].Broker).SeedBrokers()[0] }
			before := featureLevels(t, first())
			restart := func(n *brokertest.Node, binary string) {
				n.Stop()
				n.SetBinary(binary)
				n.Restart()
				r.await(r.healthy)
				r.awaitProgress(old)
			}
			for i, n := range order {
				if now := featureLevels(t, first()); len(now) == 0 || !maps.Equal(now, before) {
					t.Fatalf("features %v before the upgrade of node %d", now, n.ID())
				}
				if i == 2 {
					if knowsChanges {
						change(t, r.Cluster, "replicas old-in 2", "replicas old-in 3")
					} else {
						r.expectNoChanges(n)
					}
					restart(order[0], earlier)
					restart(order[0], brokertest.Binary(t))
				}
				restart(n, brokertest.Binary(t))
			}
			for _, n := range order {
				cl := client(t, &n.Broker)
				r.await(func() error { return checkFeatures(t, cl.SeedBrokers()[0]) })
			}
			fresh := r.startLoad("new-", 3)
			extend(t, r.Cluster)
			r.awaitProgress(old)
			r.awaitProgress(fresh)
			if knowsChanges {
				restart(order[0], earlier)
			} else {
				r.expectRefusal(order[0], earlier)
			}
			for _, l := range []*workload.Load{old, fresh} {
				l.Finish(t)
				t.Log(l.Prefix, l.Summary())
			}
		})
	}
}

// A roll is a cluster during its upgrade.
type roll struct {
	*brokertest.Cluster
	t      *testing.T
	ctx    context.Context
	login  []kgo.Opt
	client *kgo.Client
}

func startRoll(t *testing.T, binary string, settings ...string) *roll {
	r := newRoll(t, binary, settings...)
	r.start()
	return r
}

func newRoll(t *testing.T, binary string, settings ...string) *roll {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	r := &roll{t: t, ctx: ctx, Cluster: brokertest.NewCluster(t, 3, workload.GroupSettings()...)}
	for _, n := range r.Nodes {
		n.SetBinary(binary)
		n.Set(settings...)
		n.Set("min.insync.replicas=2", "group.initial.rebalance.delay.ms=0",
			"offsets.topic.num.partitions=6", "transaction.state.log.num.partitions=6",
			"share.coordinator.state.topic.num.partitions=6")
	}
	return r
}

func (r *roll) start(login ...kgo.Opt) {
	r.Start()
	r.login = login
	r.client = workload.Brokers(r.Addrs()).NewClient(login...)
	r.t.Cleanup(r.client.Close)
}

// startLoad blocks until the clients of a new load make progress. With replicas, it has groups of
// all types.
func (r *roll) startLoad(prefix string, replicas int16) *workload.Load {
	l := workload.New(r.ctx, workload.Options{
		Brokers: r.Addrs(), Prefix: prefix, Strict: true, Replicas: replicas, Login: r.login,
		Timeout: 2 * time.Minute, SessionTimeout: 6 * time.Second, Pause: 20 * time.Millisecond,
	})
	admin := kadm.NewClient(r.client)
	created, err := admin.CreateTopics(r.ctx, workload.Partitions, 3, nil, l.Topics()...)
	noError(r.t, errors.Join(err, created.Error()))
	r.t.Cleanup(l.Close)
	l.Start()
	r.awaitProgress(l)
	return l
}

func (r *roll) await(check func() error) {
	r.t.Helper()
	deadline, _ := r.ctx.Deadline()
	testenv.Eventually(r.t, time.Until(deadline), check)
}

func (r *roll) awaitProgress(l *workload.Load) {
	r.t.Helper()
	stalled := l.Progress()
	r.await(func() error {
		if names := stalled(); len(names) > 0 {
			return fmt.Errorf("no progress of %v", names)
		}
		return nil
	})
}

// expectNoChanges checks that each change of the cluster is refused, and names the outdated node.
func (r *roll) expectNoChanges(outdated *brokertest.Node) {
	r.t.Helper()
	move := fmt.Sprintf("Upgrade node %d.", outdated.ID())
	vote := move
	if r.controller() == outdated.ID() { // it answers in its own words
		move = "Replicas cannot be moved"
		vote = fmt.Sprintf("controller %d does not support this feature", outdated.ID())
	}
	for line, want := range map[string]string{
		"replicas old-in 2": move, "cluster remove-voter 1": vote,
		"kafka-features upgrade --feature kraft.version=1": vote,
	} {
		if out, err := operate(r.t, r.Cluster, line); err == nil || !strings.Contains(out, want) {
			r.t.Fatalf("%s: %s", line, out)
		}
	}
	n := r.Add("broker")
	n.Launch()
	n.WaitLog(fmt.Sprintf("node %d runs an earlier release", outdated.ID()))
	n.Stop()
}

// expectRefusal checks that a binary refuses the node's directory, and starts the node again.
func (r *roll) expectRefusal(n *brokertest.Node, binary string) {
	n.Stop()
	n.SetBinary(binary)
	n.Launch()
	n.WaitRefused()
	n.SetBinary(brokertest.Binary(r.t))
	n.Restart()
}

// healthy runs the command with which the manual waits between two restarts.
func (r *roll) healthy() error {
	_, err := operate(r.t, r.Cluster, "cluster")
	return err
}

// controller returns the id of the active controller.
func (r *roll) controller() int32 {
	req := kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1),
	}}}
	resp, err := req.RequestWith(r.ctx, r.client)
	noError(r.t, err)
	return resp.Topics[0].Partitions[0].LeaderID
}
