package server

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
)

// dropping returns a route that drops what one node, or any for 0, dials at a prefix of addresses.
func dropping(dialer int32, format string, args ...any) func(int32, string) string {
	prefix := fmt.Sprintf(format, args...)
	return func(from int32, address string) string {
		if (dialer == 0 || from == dialer) && strings.HasPrefix(address, prefix) {
			return ""
		}
		return address
	}
}

// awaitWrites waits until each partition of t has taken a write at a node other than faulty.
func (c *testCluster) awaitWrites(faulty int32) time.Duration {
	c.t.Helper()
	began := time.Now()
	for index := range int32(len(allReplicas)) {
		c.await("a write", func() bool {
			return c.write("t", index) == nil && c.partition("t", index).Leader != faulty
		})
	}
	return time.Since(began)
}

func TestHealthyNodesTakeOverFromAFaultyOne(t *testing.T) {
	var full atomic.Int32
	for name, f := range map[string]struct {
		begin    func(c *testCluster, id int32)
		goal     time.Duration
		evidence string
	}{
		"silent": {(*testCluster).isolate, 2 * time.Second, "no answer from its controller port"},
		"controller port": {
			func(c *testCluster, id int32) { c.reroute(dropping(0, "127.0.0.%d:9093", id)) },
			5 * time.Second, "no answer from its controller port",
		},
		"broker port": {
			func(c *testCluster, id int32) { c.reroute(dropping(0, "127.0.0.%d:9092", id)) },
			5 * time.Second, "no answer from its broker port",
		},
		"cannot dial": {
			func(c *testCluster, id int32) { c.reroute(dropping(id, "127.")) },
			5 * time.Second, "it gets no answer from the controller port of node",
		},
		"full disk": {
			func(_ *testCluster, id int32) { full.Store(id) },
			3 * time.Second, "writes in /data fail: no space left on device",
		},
	} {
		for _, role := range []string{"controller", "other"} {
			t.Run(name+"/"+role, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3)
					for id, n := range c.nodes {
						n.inject = func(op vfs.Op) error {
							if op.Kind == vfs.OpWrite && full.Load() == id {
								return syscall.ENOSPC
							}
							return nil
						}
					}
					c.start(1, 2, 3)
					c.createTopic("t", allReplicas, "min.insync.replicas=2")
					faulty := c.controller()
					if role == "other" {
						faulty = others(faulty)[0]
					}
					c.createTopic("alone", [][]int32{{faulty}})
					time.Sleep(time.Second)
					f.begin(c, faulty)
					if took := c.awaitWrites(faulty); took > f.goal {
						t.Errorf("writes resumed after %v", took)
					}
					time.Sleep(time.Second / 2) // a new controller gives its own verdict
					s := c.nodes[others(faulty)[0]].controller.Suspects()
					if len(s) != 1 || s[0].Node != faulty ||
						!strings.Contains(s[0].Evidence, f.evidence) {
						t.Errorf("suspects %v, want node %d with %q", s, faulty, f.evidence)
					}
					if leader := c.partition("alone", 0).Leader; leader != faulty {
						t.Errorf("a partition with one replica has the leader %d", leader)
					}
					time.Sleep(15 * time.Second)
					if took := c.awaitWrites(faulty); took > 300*time.Millisecond {
						t.Errorf("later writes took %v", took)
					}
					full.Store(0)
					c.heal(faulty)
					c.reroute(nil)
					c.await("trust", func() bool { return !c.nodes[faulty].node.Suspect(faulty) })
					c.awaitFullISR("t")
				})
			})
		}
	}
}

func TestVoterWithTheLongerLogFollowsAFailedCandidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := c.controller()
		behind := others(leader)[0]
		ahead := others(leader)[1]
		// One voter misses an entry, and the other does not notice that the leader has died.
		cut := dropping(leader, "127.0.0.%d:9093", behind)
		c.reroute(cut)
		c.createTopic("t", [][]int32{{leader}})
		blind := dropping(ahead, "127.0.0.%d:9093", leader)
		c.reroute(func(from int32, to string) string { return blind(from, cut(from, to)) })
		c.kill(leader)
		if took := c.await("a controller", c.nodes[ahead].controller.Active); took > time.Second/2 {
			t.Errorf("the election took %v", took)
		}
	})
}

func TestOneEndOfACutLinkGivesUpLeadership(t *testing.T) {
	for _, link := range [][2]int32{{1, 2}, {2, 1}, {2, 3}} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			c.createTopic("t", allReplicas, "min.insync.replicas=2")
			controller := c.controller()
			time.Sleep(time.Second)
			c.reroute(dropping(link[0], "127.0.0.%d:", link[1]))
			took := c.awaitWrites(0)
			s := c.nodes[controller].controller.Suspects()
			if took > 5*time.Second || len(s) != 1 || !slices.Contains(link[:], s[0].Node) ||
				s[0].Node == controller {
				t.Errorf("link %v: suspects %v after %v", link, s, took)
			}
		})
	}
}

func TestFaultOfAllNodesHasNoSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas)
		c.reroute(func(_ int32, address string) string {
			if strings.HasSuffix(address, ":9092") {
				return ""
			}
			return address
		})
		time.Sleep(10 * time.Second)
		if s := c.nodes[c.controller()].controller.Suspects(); s != nil {
			t.Errorf("suspects %v", s)
		}
	})
}

// The node learns of no elections, because the leader of the quorum cannot dial it.
func TestSuspectWithAnOldImageSendsClientsElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas, "min.insync.replicas=2")
		faulty := others(c.controller())[0]
		c.createTopic("alone", [][]int32{{faulty}})
		waiting := c.client(faulty)
		c.reroute(dropping(0, "127.0.0.%d:9093", faulty))
		waiting.expectClosed()
		if err := c.writeAt(faulty, "t", faulty-1); err != kerr.NotLeaderForPartition {
			t.Errorf("a partition that has moved: %v", err)
		}
		if err := c.writeAt(faulty, "alone", 0); err != nil {
			t.Errorf("a partition that has no other replica: %v", err)
		}
		asking := c.client(faulty)
		m := do(asking, &kmsg.MetadataRequest{Version: 12})
		if len(m.Brokers) != 2 || m.Brokers[0].NodeID == faulty || m.Brokers[1].NodeID == faulty {
			t.Errorf("node %d lists the brokers %+v", faulty, m.Brokers)
		}
		do(asking, &kmsg.MetadataRequest{Version: 12})
		time.Sleep(time.Second)
		asking.send(&kmsg.MetadataRequest{Version: 12})
		asking.expectClosed()
	})
}

// The only other complete replica is fenced, although its node is healthy.
func TestSuspectKeepsAPartitionThatNobodyCanTake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		faulty := others(c.controller())[0]
		fenced := others(c.controller())[1]
		c.createTopic("t", [][]int32{{faulty, fenced}}, "min.insync.replicas=2")
		for _, st := range c.nodes[fenced].started {
			if st.name == "registration" {
				st.stop(t.Context()) // ends the heartbeats
			}
		}
		c.await("fencing", func() bool {
			return c.nodes[faulty].node.Image().Broker(fenced).Fenced
		})
		c.reroute(dropping(0, "127.0.0.%d:9092", faulty))
		n := c.nodes[faulty].node
		c.await("suspicion", func() bool { return n.Suspect(faulty) })
		if p := c.partition("t", 0); p.Leader != faulty || len(p.ELR) != 1 || n.Withdrawn("t", 0) {
			t.Errorf("withdrawn %t from %+v", n.Withdrawn("t", 0), p)
		}
	})
}
