//go:build chaos

package chaos

import (
	"context"
	"flag"
	"fmt"
	"net"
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
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

var (
	measure  = flag.Int("measure", 0, "measure the recovery from each sickness this many times")
	observe  = flag.Duration("observe", 6*time.Second, "how long each measured sickness lasts")
	saturate = flag.Duration("saturate", 0, "how long to saturate the machine without a fault")
)

const probeTopic = "probe"

// newProbedRun starts a cluster with the default timeouts, in which each node leads a partition.
func newProbedRun(t *testing.T, configs map[string]*string, settings ...string) *run {
	settings = append(settings, "min.insync.replicas=2")
	r := &run{t: t, cluster: brokertest.NewCluster(t, 3, settings...)}
	r.network = newNetwork(t, r.cluster)
	t.Cleanup(r.keepLogs)
	r.start()
	r.admin = kadm.NewClient(workload.Brokers(r.cluster.Addrs()).NewClient())
	t.Cleanup(r.admin.Close)
	if _, err := r.admin.CreateTopic(t.Context(), 3, 3, configs, probeTopic); err != nil {
		t.Fatal(err)
	}
	return r
}

// TestRecoveryTimes prints the longest time without an acknowledged write to some partition.
func TestRecoveryTimes(t *testing.T) {
	if *measure == 0 {
		t.Skip("pass -measure")
	}
	for _, s := range sicknesses {
		for distance, role := range []string{"controller", "other"} {
			if !regexp.MustCompile(*only).MatchString(s.name) {
				continue
			}
			var times []time.Duration
			for range *measure {
				t.Run(s.name+"/"+role, func(t *testing.T) {
					times = append(times, newProbedRun(t, nil).outage(s, int32(distance)))
				})
			}
			if slices.Sort(times); len(times) > 0 {
				fmt.Printf("%-16s %-10s median %.1f s, longest %.1f s\n", s.name, role,
					times[len(times)/2].Seconds(), times[len(times)-1].Seconds())
			}
		}
	}
}

// outage makes the node sick that is at a distance from the controller, and measures writes.
func (r *run) outage(s sickness, distance int32) time.Duration {
	meta, err := r.admin.BrokerMetadata(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	node := func(i int32) *brokertest.Node {
		return r.cluster.Nodes[(meta.Controller-1+distance+i)%3]
	}
	p, warmUp := &prober{guide: node(2).ID(), nodes: r.cluster.Nodes}, time.Second
	defer p.close()
	ctx, cancel := context.WithTimeout(r.t.Context(), warmUp+*observe)
	defer cancel()
	var probes sync.WaitGroup
	gaps := make([]time.Duration, 3)
	for index := range gaps {
		probes.Go(func() { gaps[index] = p.longestGap(ctx, int32(index)) })
	}
	r.wait(warmUp)
	defer s.begin(r, node(0), node(1))()
	probes.Wait()
	return slices.Max(gaps)
}

// A prober writes to the nodes directly. The proxies would look up the dialer of each connection,
// which takes longer than a recovery.
type prober struct {
	guide int32 // the healthy node that names the leaders
	nodes []*brokertest.Node

	mu   sync.Mutex
	idle [3][]*protocol.Client
}

// longestGap starts a write every 50 ms, so that it measures the cluster and no client's timeout.
func (p *prober) longestGap(ctx context.Context, index int32) (gap time.Duration) {
	var mu sync.Mutex
	var writes sync.WaitGroup
	last := time.Now()
	for ; ctx.Err() == nil; workload.Wait(ctx, 50*time.Millisecond) {
		writes.Go(func() {
			if p.write(ctx, index) == nil {
				mu.Lock()
				defer mu.Unlock()
				gap, last = max(gap, time.Since(last)), time.Now()
			}
		})
	}
	writes.Wait()
	return max(gap, time.Since(last))
}

// write appends a record with acks=all.
func (p *prober) write(ctx context.Context, index int32) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, err := p.request(ctx, p.guide, &kmsg.MetadataRequest{
		Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(probeTopic)}},
	})
	if err != nil {
		return err
	}
	partitions := resp.(*kmsg.MetadataResponse).Topics[0].Partitions
	if len(partitions) == 0 || partitions[index].Leader < 0 {
		return kerr.LeaderNotAvailable
	}
	batch, _ := protocol.AppendBatch(nil, protocol.BatchSpec{
		ProducerID: -1, ProducerEpoch: -1, BaseTimestamp: time.Now().UnixMilli(),
	}, []protocol.Record{{Value: []byte("x")}})
	topic := kmsg.ProduceRequestTopic{Topic: probeTopic}
	topic.Partitions = []kmsg.ProduceRequestTopicPartition{{Partition: index, Records: batch}}
	resp, err = p.request(ctx, partitions[index].Leader, &kmsg.ProduceRequest{
		Version: 9, Acks: -1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{topic},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// request uses a connection on which no other request waits.
func (p *prober) request(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	var client *protocol.Client
	idle := &p.idle[id-1]
	p.mu.Lock()
	if n := len(*idle); n > 0 {
		client, *idle = (*idle)[n-1], (*idle)[:n-1]
	}
	p.mu.Unlock()
	if client == nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.nodes[id-1].Addr())
		if err != nil {
			return nil, err
		}
		client = protocol.NewClient(conn, "probe")
	}
	resp, err := client.Request(ctx, req)
	if err != nil {
		client.Close()
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	*idle = append(*idle, client)
	return resp, nil
}

func (p *prober) close() {
	for _, client := range slices.Concat(p.idle[:]...) {
		client.Close()
	}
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
	for range 2 * runtime.NumCPU() {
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
