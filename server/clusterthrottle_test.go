package server

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A throttledTopic is a topic whose partitions start with one replica each.
type throttledTopic struct {
	*testCluster
	name    string
	leaders []int32
	bytes   int // of all partitions
}

// filledTopic creates a topic with a partition on each of leaders. Each gets batches of the sizes,
// repeated n times.
func (c *testCluster) filledTopic(
	name string, leaders []int32, n int, sizes ...int,
) throttledTopic {
	topic := throttledTopic{testCluster: c, name: name, leaders: leaders}
	var replicas [][]int32
	for _, id := range leaders {
		replicas = append(replicas, []int32{id})
	}
	c.createTopic(name, replicas)
	for i, id := range leaders {
		producer := c.client(id)
		for _, size := range slices.Repeat(sizes, n) {
			b := batch(c.t, 1, size)
			producer.produce(name, int32(i), b)
			topic.bytes += len(b)
		}
	}
	return topic
}

// throttle sets a rate on all brokers and a list of replicas on the topic, for each side.
func (c throttledTopic) throttle(rate int, replicas string, sides ...string) {
	admin := c.client(1)
	for _, side := range sides {
		key := side + ".replication.throttled."
		equal(c.t, "the list",
			admin.alter(kmsg.ConfigResourceTypeTopic, c.name, key+"replicas="+replicas), "0 null")
		setting := fmt.Sprint(key, "rate=", rate)
		equal(c.t, "the rate", admin.alter(kmsg.ConfigResourceTypeBroker, "", setting), "0 null")
	}
	time.Sleep(10 * time.Millisecond)
}

// addReplicas starts to add the nodes to every partition.
func (c throttledTopic) addReplicas(ids ...int32) {
	topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: c.name}
	for i, leader := range c.leaders {
		topic.Partitions = append(topic.Partitions,
			kmsg.AlterPartitionAssignmentsRequestTopicPartition{
				Partition: int32(i), Replicas: append([]int32{leader}, ids...),
			})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, topic)
	if code := do(c.client(1), req).Topics[0].Partitions[0].ErrorCode; code != 0 {
		c.t.Fatal(codeName(code))
	}
}

func (c throttledTopic) copied() bool {
	for _, p := range c.image().Topic(c.name).Partitions {
		if len(p.ISR) == 1 || len(p.Adding) > 0 {
			return false
		}
	}
	return true
}

// size returns the bytes of a partition on a node.
func (c throttledTopic) size(id, index int32) float64 {
	return float64(c.nodes[id].replicas.Get(c.name, index).Size())
}

// metric returns the sum over all labels of a counter, a gauge or a histogram's count.
func (s *Server) metric(name string) (sum float64) {
	families, _ := s.opts.Registry.(*prometheus.Registry).Gather()
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "oncelog_"+name {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() +
					float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return sum
}

func (n *testNode) requests() float64 { return n.metric("request_duration_seconds") }

func wantWithin(t *testing.T, what string, got, want, percent float64) {
	t.Helper()
	if math.Abs(got-want) > want*percent/100 {
		t.Errorf("%s: %.2f, want %.2f", what, got, want)
	}
}

var throttleSides = [][]string{{"leader"}, {"follower"}, {"leader", "follower"}}

// forThrottleSides runs a test with each throttle alone, and with both.
func forThrottleSides(t *testing.T, test func(t *testing.T, c *testCluster, sides []string)) {
	for _, sides := range throttleSides {
		t.Run(fmt.Sprint(sides), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, startCluster(t), sides) })
		})
	}
}

func TestThrottleHolds(t *testing.T) {
	forThrottleSides(t, func(t *testing.T, c *testCluster, sides []string) {
		for _, load := range []struct {
			name       string
			rate       int
			partitions int
			n          int
			sizes      []int
		}{
			{"small-batches", 20_000, 1, 200, []int{1000}},
			{"batches-of-many-seconds", 20_000, 1, 2, []int{200_000}},
			{"mixed-batches", 200_000, 2, 2, []int{500_000, 100, 30_000}},
			{"many-partitions", 100_000, 50, 2, []int{9000}},
			{"several-fetches-a-second", 3_000_000, 1, 20, []int{600_000}},
		} {
			leaders := slices.Repeat([]int32{1}, load.partitions)
			topic := c.filledTopic(load.name, leaders, load.n, load.sizes...)
			topic.throttle(load.rate, "*", sides...)
			fetched := c.nodes[2].metric("replication_fetched_bytes_total")
			requests := c.nodes[1].requests()
			topic.addReplicas(2)
			seconds := c.await(load.name, topic.copied).Seconds()
			wantWithin(t, load.name, float64(topic.bytes)/seconds, float64(load.rate), 2)
			fetched = c.nodes[2].metric("replication_fetched_bytes_total") - fetched
			wantWithin(t, load.name+": bytes fetched", fetched, float64(topic.bytes), 0)
			// Nothing spins: there is a fetch per grant, and a few as each partition joins the ISR.
			limit := 30*seconds + 10*float64(load.partitions) + 100
			if n := c.nodes[1].requests() - requests; n == 0 || n > limit {
				t.Errorf("%s: %v requests in %.1f s", load.name, n, seconds)
			}
		}
	})
}

func TestPeersAndPartitionsShareAThrottle(t *testing.T) {
	forThrottleSides(t, func(t *testing.T, c *testCluster, sides []string) {
		leaders := []int32{1, 1}
		followers := []int32{2, 3}
		if sides[0] == "follower" {
			leaders = []int32{1, 1, 2, 2}
			followers = []int32{3}
		}
		topic := c.filledTopic("t", leaders, 100, 5000)
		topic.throttle(100_000, "*", sides...)
		topic.addReplicas(followers...)
		time.Sleep(10 * time.Second)
		for _, id := range followers {
			for i := range leaders {
				what := fmt.Sprint("partition ", i, " on ", id)
				wantWithin(t, what, topic.size(id, int32(i)), 250e3, 5)
			}
		}
		limited := c.nodes[1]
		key := "replication_leader_throttled_"
		if sides[0] == "follower" {
			limited = c.nodes[3]
			key = "replication_follower_throttled_"
			wantWithin(t, "replicas", limited.metric(key+"replicas"), 4, 0)
		}
		wantWithin(t, "bytes", limited.metric(key+"bytes_total"), 1e6, 2)
		wantWithin(t, "time", limited.metric(key+"seconds_total"), 10, 2)
		wantWithin(t, "the rest", c.await("the copy", topic.copied).Seconds(), 10.3, 3)
	})
}

func TestChangedThrottleAppliesAtOnce(t *testing.T) {
	forThrottleSides(t, func(t *testing.T, c *testCluster, sides []string) {
		for _, kind := range []kmsg.ConfigResourceType{
			kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeTopic,
		} {
			topic := c.filledTopic(kind.String(), []int32{1}, 500, 5000)
			topic.throttle(0, "0:1,0:2", sides...)
			topic.addReplicas(2)
			time.Sleep(time.Second)
			wantWithin(t, "paused", topic.size(2, 0), 0, 0)
			for _, rate := range []int{500_000, 50_000, 0} {
				topic.throttle(rate, "0:1,0:2", sides...)
				before := topic.size(2, 0)
				time.Sleep(4 * time.Second)
				wantWithin(t, "copied", topic.size(2, 0)-before, float64(4*rate), 5)
			}
			name := ""
			key := ".replication.throttled.rate"
			if kind == kmsg.ConfigResourceTypeTopic {
				name = topic.name
				key = ".replication.throttled.replicas"
			}
			for _, side := range sides {
				equal(t, "the removal", c.client(1).alter(kind, name, "!"+side+key), "0 null")
			}
			if took := c.await("the copy", topic.copied); took > 30*time.Millisecond {
				t.Errorf("%v after the removal of the %v's setting", took, kind)
			}
		}
	})
}

// One topic is paused. A replica that is not listed is copied beside it, and in-sync and empty
// replicas are spared.
func TestThrottleDelaysNothingElse(t *testing.T) {
	forThrottleSides(t, func(t *testing.T, c *testCluster, sides []string) {
		paused := c.filledTopic("paused", []int32{1, 1}, 10, 5000)
		paused.throttle(0, "*", sides...)
		paused.addReplicas(2)
		time.Sleep(time.Second)
		unlisted := c.filledTopic("unlisted", []int32{1}, 10, 500_000)
		unlisted.throttle(0, "0:3,1:1,1:2,99999999999:1", sides...)
		empty := c.filledTopic("empty", []int32{1}, 0)
		empty.throttle(0, "*", sides...)
		for _, topic := range []throttledTopic{unlisted, empty} {
			topic.addReplicas(2)
			if took := c.await(topic.name, topic.copied); took > 30*time.Millisecond {
				t.Errorf("copying %s took %v", topic.name, took)
			}
		}
		time.Sleep(time.Second) // the polls of a fetcher with a new partition are short
		producer := c.client(1)
		requests := c.nodes[1].requests()
		for range 200 {
			time.Sleep(5 * time.Millisecond)
			began := time.Now()
			producer.produce("paused", 0, batch(t, 1, 10))
			if took := time.Since(began); took > 0 {
				t.Fatalf("an acknowledgement took %v", took)
			}
		}
		if n := c.nodes[1].requests() - requests - 200; n > 20 {
			t.Errorf("new records caused %v fetches of a paused replica", n)
		}
		began := time.Now()
		producer.produce("empty", 0, batch(t, 1, 900_000))
		if took := time.Since(began); took > 0 || paused.size(2, 0) > 0 {
			t.Errorf("an acknowledgement took %v; %v bytes are copied", took, paused.size(2, 0))
		}
	})
}

// Under constant writes, a replica joins only by holding the high watermark for a fetch. The
// throttle must not extend that.
func TestThrottledReplicaJoinsWithoutDelayingWrites(t *testing.T) {
	forThrottleSides(t, func(t *testing.T, c *testCluster, sides []string) {
		topic := c.filledTopic("t", []int32{1}, 100, 1000)
		topic.throttle(130_000, "*", sides...)
		topic.addReplicas(2)
		c.latency.Store(int64(2 * time.Millisecond))
		producer := c.client(1)
		began := time.Now()
		for !topic.copied() {
			sent := time.Now()
			producer.produce("t", 0, batch(t, 1, 100)) // about 90,000 bytes a second
			if took := time.Since(sent); took > 20*time.Millisecond {
				t.Fatalf("an acknowledgement took %v", took)
			}
			if time.Since(began) > 5*time.Second {
				t.Fatal("the replica does not join")
			}
		}
	})
}
