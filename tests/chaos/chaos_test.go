//go:build chaos

package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

var (
	duration = flag.Duration("duration", time.Minute, "how long to apply faults")
	withJava = flag.Bool("java", true, "also run the Java clients")
	seed     = flag.Uint64("seed", rand.Uint64(), "seed of the faults and the load")
	only     = flag.String("faults", "", "regular expression that selects faults")
	logDir   = flag.String("dir", "", "directory that keeps the logs of the nodes")
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const (
	maxFault      = 8 * time.Second
	progressLimit = 10 * time.Second
)

var settings = append(workload.GroupSettings(),
	"broker.session.timeout.ms=3000",
	"broker.heartbeat.interval.ms=500",
	"replica.lag.time.max.ms=4000",
	"leader.imbalance.check.interval.seconds=5",
	"min.insync.replicas=2",
	"group.initial.rebalance.delay.ms=0",
	"group.min.session.timeout.ms=1000",
	"offsets.topic.num.partitions=6",
	"transaction.state.log.num.partitions=6",
	"share.coordinator.state.topic.num.partitions=6",
	"log.segment.bytes=1048576",
)

// A run is the cluster under test and its clients.
type run struct {
	t       *testing.T
	cluster *brokertest.Cluster
	network *network
	admin   *kadm.Client
	loads   []*workload.Load
	slowest time.Duration // of the recoveries
}

func TestChaos(t *testing.T) {
	t.Logf("-seed %d", *seed)
	random := rand.New(rand.NewPCG(*seed, 0))
	var choices []fault
	for _, f := range faults {
		if regexp.MustCompile(*only).MatchString(f.name) {
			choices = append(choices, slices.Repeat([]fault{f}, f.weight)...)
		}
	}
	if len(choices) == 0 {
		t.Fatalf("no fault matches %q", *only)
	}
	r := newRun(t)
	rounds := 0
	for end := time.Now().Add(*duration); time.Now().Before(end) && !t.Failed(); rounds++ {
		f := choices[random.IntN(len(choices))]
		d := time.Duration(random.Int64N(int64(maxFault))).Round(time.Millisecond)
		var nodes []*brokertest.Node
		for _, i := range random.Perm(len(r.cluster.Nodes)) {
			nodes = append(nodes, r.cluster.Nodes[i])
		}
		t.Logf("%s: %s for %v, nodes in the order %d %d %d",
			clock(), f.name, d, nodes[0].ID(), nodes[1].ID(), nodes[2].ID())
		f.apply(r, nodes, d)
		if random.IntN(2) == 0 || !time.Now().Before(end) {
			r.awaitRecovery()
		}
		r.wait(time.Duration(random.IntN(1000)) * time.Millisecond)
	}
	r.awaitRecovery()
	r.eventually(30*time.Second, func() error { return r.forPartitions(r.inSync) })
	for _, l := range r.loads {
		l.Finish(t)
		t.Log(l.Prefix, l.Summary())
	}
	r.eventually(30*time.Second, func() error { return r.forPartitions(r.equalLogs) })
	t.Logf("%d faults; the slowest recovery took %v", rounds, r.slowest)
}

// newRun starts the cluster and the clients, and blocks until they make progress.
func newRun(t *testing.T) *run {
	r := &run{t: t, cluster: brokertest.NewCluster(t, 3, settings...)}
	r.network = newNetwork(t, r.cluster)
	t.Cleanup(r.keepLogs)
	r.start()
	brokers := workload.Brokers(r.cluster.Addrs())
	r.admin = kadm.NewClient(brokers.NewClient())
	t.Cleanup(r.admin.Close)
	ctx, cancel := context.WithTimeout(t.Context(), *duration+*duration/2+5*time.Minute)
	t.Cleanup(cancel)
	newLoad := func(prefix string) *workload.Load {
		l := workload.New(ctx, workload.Options{
			Brokers: brokers, Prefix: prefix, Seed: *seed, Strict: true, Replicas: 3,
			Timeout: 2 * time.Minute, SessionTimeout: 4 * time.Second, Pause: 20 * time.Millisecond,
		})
		created, err := r.admin.CreateTopics(ctx, workload.Partitions, 3, nil, l.Topics()...)
		if err != nil || created.Error() != nil {
			t.Fatalf("create topics: %v, %v", err, created.Error())
		}
		t.Cleanup(l.Close)
		r.loads = append(r.loads, l)
		return l
	}
	if *withJava {
		newLoad("java-").StartJava(t)
	}
	newLoad("go-").Start()
	r.awaitProgress(2 * time.Minute)
	return r
}

func (r *run) awaitRecovery() {
	took, last := r.awaitProgress(progressLimit)
	r.t.Logf("%s: progress after %v, last of %v", clock(), took, last)
	r.slowest = max(r.slowest, took)
}

// awaitProgress fails the test unless all clients make progress within the limit. It returns how
// long that took, and for whom.
func (r *run) awaitProgress(limit time.Duration) (took time.Duration, last []string) {
	start := time.Now()
	var probes []func() []string
	for _, l := range r.loads {
		probes = append(probes, l.Progress())
	}
	r.eventually(limit, func() error {
		var stalled []string
		for _, probe := range probes {
			stalled = append(stalled, probe()...)
		}
		if len(stalled) > 0 {
			last = stalled
			return fmt.Errorf("no progress of %v", stalled)
		}
		return nil
	})
	return time.Since(start).Round(time.Millisecond), last
}

func (r *run) keepLogs() {
	if *logDir == "" {
		return
	}
	if err := os.MkdirAll(*logDir, 0o755); err != nil {
		r.t.Error(err)
	}
	for _, n := range r.cluster.Nodes {
		file := filepath.Join(*logDir, fmt.Sprintf("node-%d.log", n.ID()))
		if err := os.WriteFile(file, []byte(n.Logs()), 0o644); err != nil {
			r.t.Error(err)
		}
	}
}

func clock() string { return time.Now().UTC().Format("15:04:05.000") }

func (r *run) wait(d time.Duration) { workload.Wait(r.t.Context(), d) }
