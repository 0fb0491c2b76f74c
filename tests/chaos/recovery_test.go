//go:build chaos

package chaos

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

var (
	measure  = flag.Int("measure", 0, "measure the recovery from each fault this many times")
	observe  = flag.Duration("observe", 6*time.Second, "how long each measured fault lasts")
	interval = flag.Duration("interval", 50*time.Millisecond, "between two probes of a partition")
	program  = flag.String("broker", "", "measure this program, which must start like the broker")
	saturate = flag.Duration("saturate", 0, "how long to saturate the machine without a fault")
	spinners = flag.Int("spinners", 2*runtime.NumCPU(), "busy loops that saturate the CPUs")
)

const (
	probeTopic      = "probe"
	probePartitions = 3 // also of the transaction log
)

// newProbedRun starts a cluster with the default timeouts, in which each node leads a partition.
func newProbedRun(t *testing.T, configs map[string]*string, settings ...string) *run {
	settings = append(settings, "min.insync.replicas=2",
		fmt.Sprint("transaction.state.log.num.partitions=", probePartitions))
	r := &run{t: t, cluster: brokertest.NewCluster(t, 3, settings...)}
	r.network = newNetwork(t, r.cluster)
	t.Cleanup(r.keepLogs)
	for _, n := range r.cluster.Nodes {
		n.SetBinary(cmp.Or(*program, brokertest.Binary(t)))
	}
	r.start()
	r.admin = kadm.NewClient(workload.Brokers(r.cluster.Addrs()).NewClient())
	t.Cleanup(r.admin.Close)
	_, err := r.admin.CreateTopic(t.Context(), probePartitions, 3, configs, probeTopic)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestRecoveryTimes prints the longest time without an acknowledged write to some partition, and
// without a commit at some coordinator.
func TestRecoveryTimes(t *testing.T) {
	if *measure == 0 {
		t.Skip("pass -measure")
	}
	for _, s := range degradations {
		for distance, role := range []string{"controller", "other"} {
			if !regexp.MustCompile(*only).MatchString(s.name) {
				continue
			}
			var writes, commits []time.Duration
			for range *measure {
				t.Run(s.name+"/"+role, func(t *testing.T) {
					w, c := newProbedRun(t, nil).outage(s, int32(distance))
					writes = append(writes, w)
					commits = append(commits, c)
				})
			}
			if len(writes) > 0 {
				fmt.Printf("%-16s %-10s writes %.1f s, commits %.1f s\n", s.name, role,
					slices.Max(writes).Seconds(), slices.Max(commits).Seconds())
			}
		}
	}
}

// outage degrades the node whose index is at the given distance from the controller's.
func (r *run) outage(s degradation, distance int32) (writes, commits time.Duration) {
	p := &prober{metadataNode: 1, nodes: r.cluster.Nodes}
	defer p.close()
	for i := range int32(probePartitions) {
		r.eventually(time.Minute, func() error { return p.commit(r.t.Context(), i, i) })
	}
	quorum, err := p.request(r.t.Context(), 1, &kmsg.DescribeQuorumRequest{
		Topics: []kmsg.DescribeQuorumRequestTopic{{
			Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
		}},
	})
	if err != nil {
		r.t.Fatal(err)
	}
	controller := quorum.(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0].LeaderID
	node := func(i int32) *brokertest.Node { return r.cluster.Nodes[(controller-1+distance+i)%3] }
	p.metadataNode = node(2).ID()
	warmUp := 20 * *interval
	ctx, cancel := context.WithTimeout(r.t.Context(), warmUp+*observe)
	defer cancel()
	var probes sync.WaitGroup
	var gaps [2][probePartitions]time.Duration
	for i := range int32(probePartitions) {
		write := func(ctx context.Context) error { return p.write(ctx, i, nil, -1) }
		commit := func(ctx context.Context) error { return p.commit(ctx, i, i) }
		probes.Go(func() { gaps[0][i] = longestGap(ctx, write) })
		probes.Go(func() { gaps[1][i] = longestGap(ctx, commit) })
	}
	r.wait(warmUp)
	defer s.begin(r, node(0), node(1))()
	probes.Wait()
	return slices.Max(gaps[0][:]), slices.Max(gaps[1][:])
}

// TestSaturation checks that no node becomes suspect while the CPUs and the disk are saturated.
func TestSaturation(t *testing.T) {
	if *saturate == 0 {
		t.Skip("pass -saturate")
	}
	r := newProbedRun(t, map[string]*string{
		"segment.bytes": new("134217728"), "retention.bytes": new("1"),
		"file.delete.delay.ms": new("0"),
	}, "log.retention.check.interval.ms=1000")
	ctx, cancel := context.WithTimeout(t.Context(), *saturate)
	defer cancel()
	var load sync.WaitGroup
	for range *spinners {
		load.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	name := filepath.Join(t.TempDir(), "ballast")
	load.Go(func() {
		for data := make([]byte, 256<<20); ctx.Err() == nil; {
			if err := os.WriteFile(name, data, 0o600); err != nil {
				t.Error(err)
				return
			}
			syscall.Sync()
		}
	})
	producer := workload.Brokers(r.cluster.Addrs()).NewClient(
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(32<<20))
	defer producer.Close()
	var written atomic.Int64
	for value := make([]byte, 100<<10); ctx.Err() == nil; {
		producer.Produce(ctx, &kgo.Record{Topic: probeTopic, Value: value},
			func(_ *kgo.Record, err error) {
				if err == nil {
					written.Add(int64(len(value)))
				}
			})
	}
	load.Wait()
	t.Logf("%d MiB acknowledged in %v", written.Load()>>20, *saturate)
	for _, n := range r.cluster.Nodes {
		for line := range strings.Lines(n.Logs()) {
			if strings.Contains(line, "is suspect") {
				t.Errorf("node %d: %s", n.ID(), line)
			}
		}
	}
}
