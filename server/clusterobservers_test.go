package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
)

// startApart returns a cluster of the controllers 1 to 3 and the brokers 4 to 6.
func startApart(t *testing.T, settings ...string) *testCluster {
	c := newCluster(t, 3, settings...)
	for id := int32(1); id <= 3; id++ {
		c.add(id, "controller")
		c.add(id+3, "broker")
	}
	c.start(1, 2, 3, 4, 5, 6)
	return c
}

func TestControllersAndBrokersRunApart(t *testing.T) {
	forQuorums(t, func(t *testing.T, settings []string) {
		c := routingClient{testCluster: startApart(t, settings...)}
		c.bootstrap = c.nodes[4].Server
		c.client(4).createTopic("t", 3)
		c.client(5).findCoordinator()
		p := c.init()
		for round := range int32(3) {
			id := c.controller()
			c.kill(id)
			c.commit(&p, round, true)
			c.client(6).createTopic(fmt.Sprint("u", round), 1)
			c.start(id)
		}
		equal(t, "offset", fmt.Sprint(c.stableOffset()), "2")
		for topic := range c.image().Topics() {
			for _, p := range topic.Partitions {
				if slices.Min(p.Replicas) < 4 ||
					topic.Name == offsetsTopic && len(p.Replicas) != 3 {
					t.Errorf("%s is on %v", topic.Name, p.Replicas)
				}
			}
		}
		equal(t, "on a controller", fmt.Sprint(c.copies(1)), "[]")

		// The brokers outlast all controllers, and start before them.
		for id := range int32(4) {
			c.kill(id + 1)
		}
		waiting := c.launch(4)
		time.Sleep(20 * time.Second)
		c.start(2, 3)
		wantError(t, "start", <-waiting, nil)
		c.bootstrap = c.nodes[4].Server
		c.commit(&p, 3, true)
	})
}

// A node without a broker lacks the parts that most handlers use.
func TestControllerOnlyNodeAnswersEveryRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startApart(t, dynamicQuorum...)
		c.client(4).createTopic("t", 1)
		active := c.clientAt(fmt.Sprintf("127.0.0.%d:9093", c.controller()))
		for _, id := range []int32{c.controller(), others(c.controller())[0]} {
			connect := func() *client { return c.clientAt(fmt.Sprintf("127.0.0.%d:9093", id)) }
			for _, api := range do(connect(), &kmsg.ApiVersionsRequest{}).ApiKeys {
				req := kmsg.RequestForKey(api.ApiKey)
				req.SetVersion(api.MaxVersion)
				// An empty request may be invalid, but a handler that fails is logged.
				protocol.Lockstep(connect().conn, "test").Request(t.Context(), req)
			}
			equal(t, "alter", active.alter(kmsg.ConfigResourceTypeBroker, fmt.Sprint(id),
				"max.connections=99"), "0 null")
			c.await("the setting", func() bool {
				return c.nodes[id].node.Config().Int("max.connections") == 99
			})
			if log := c.nodes[id].log.Take("level=ERROR"); len(log) > 0 {
				t.Error(log)
			}
		}
	})
}

// Raft keeps idle streams that the brokers have offered, and nobody reads from those.
func TestControllerWithBrokersStopsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startApart(t)
		c.client(4).createTopic("t", 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n := c.nodes[c.controller()]
		wantError(t, "stop", errors.Join(n.Stop(ctx), ctx.Err()), nil)
		n.Server = nil
	})
}

func TestKilledObserverIsFencedAtOnce(t *testing.T) {
	for _, roles := range []string{"broker", "broker,controller"} {
		for _, withController := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.add(4, roles, dynamicQuorum...)
				c.start(4)
				controller := c.controller()
				heir := c.nodes[others(controller)[0]].node
				c.createTopic("t", [][]int32{{4, heir.NodeID}})
				settle()
				began := time.Now()
				elected := make(chan time.Time, 1)
				go func() { // kill takes time itself
					testenv.Poll(time.Minute, func() bool {
						return heir.Image().Topic("t").Partitions[0].Leader == heir.NodeID
					})
					elected <- time.Now()
				}()
				c.kill(4)
				if withController {
					c.kill(controller)
				}
				if took := (<-elected).Sub(began); took > 300*time.Millisecond {
					t.Errorf("%s, with the controller %t: after %v", roles, withController, took)
				}
				c.start(4)
				c.awaitFullISR("t")
			})
		}
	}
}

// The voters that hear of the new process last still miss the old one.
func TestRestartedObserverIsNotSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.add(4, "broker")
		c.start(4)
		c.kill(4)
		time.Sleep(5 * time.Second)
		leader := c.controller()
		c.reroute(func(from int32, address string) string {
			if from == 4 && !strings.HasPrefix(address, fmt.Sprintf("127.0.0.%d:", leader)) {
				return ""
			}
			return address
		})
		c.start(4)
		time.Sleep(300 * time.Millisecond)
		c.reroute(nil)
		time.Sleep(5 * time.Second)
		if lines := c.nodes[leader].log.Take("is suspect"); len(lines) > 0 {
			t.Error(lines)
		}
	})
}

// The broker's watch of the voter is in its longest backoff when that returns and is elected.
func TestBrokerFollowsAVoterThatHasJustReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startApart(t)
		leader := c.controller()
		next := others(leader)[0]
		c.kill(next)
		time.Sleep(2300 * time.Millisecond)
		c.start(next)
		c.await("the leader's watch", func() bool {
			return c.nodes[leader].controller.Member().Peer(next).Reachable
		})
		began := time.Now()
		c.stop(leader)
		c.client(4).createTopic("t", 1)
		if took := time.Since(began); c.controller() != next || took > 300*time.Millisecond {
			t.Errorf("node %d has created a topic after %v", c.controller(), took)
		}
	})
}

func TestNodeSaysThatItsBootstrapServerIsNoController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.add(4, "broker", "controller.quorum.voters=",
			"controller.quorum.bootstrap.servers=127.0.0.1:9092")
		expectRefusal(t, c.launch(4), "deadline exceeded")
		c.expectLog(4, "127.0.0.1:9092: it hangs up: is it a controller listener")
	})
}

// An empty disk may be a missing mount. Its node must not lead a partition with an empty log.
func TestEmptiedObserverDoesNotReplaceALastCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.add(4, "broker")
		c.start(4)
		c.createTopic("lone", [][]int32{{4}})
		c.createTopic("copied", [][]int32{{4, 1}})
		wantError(t, "write", c.write("lone", 0), nil)
		wantError(t, "write", c.write("copied", 0), nil)
		c.stop(4)
		n := c.nodes[4]
		disk := n.fs
		stores := n.stores
		c.wipe(4)
		for range 2 {
			expectRefusal(t, c.launch(4), "the only complete copy of lone-0: bring that back")
		}
		n.fs = disk
		n.stores = stores
		c.start(4)
		equal(t, "records", fmt.Sprint(n.replicas.Get("lone", 0).Offsets().End), "1")

		// With a copy of everything elsewhere, it needs no confirmation.
		wantError(t, "move", c.reassign("lone", 4, 2), nil)
		c.awaitFullISR("lone")
		c.awaitFullISR("copied")
		c.kill(4)
		c.wipe(4)
		c.start(4)
		c.awaitFullISR("lone")
		equal(t, "copied records", fmt.Sprint(n.replicas.Get("lone", 0).Offsets().End), "1")
	})
}

func TestSecondObserverWithOneIDIsRefused(t *testing.T) {
	for _, roles := range []string{"broker", "broker,controller"} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, dynamicQuorum...)
			c.add(4, roles)
			c.add(5, roles, "node.id=4")
			c.start(4)
			c.createTopic("t", [][]int32{{4}})
			expectRefusal(t, c.launch(5), "node id 4 is used by a running node")
			wantError(t, "write", c.write("t", 0), nil)
		})
	}
}

// The full size is the supported one. Real processes would need more processors than a test has.
func TestManyObserversFollowANewController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, dynamicQuorum...)
		size := testenv.Size[int32](10, 100)
		for id := int32(4); id <= size; id++ {
			c.add(id, "broker")
		}
		c.start(slices.Sorted(maps.Keys(c.nodes))...)
		c.client(size).createTopic("t", size)
		settle()
		for _, id := range []int32{size, c.controller()} {
			c.kill(id)
			took := c.await("every image", func() bool {
				for _, n := range c.nodes {
					if n.Server != nil && !n.node.Image().Broker(id).Fenced {
						return false
					}
				}
				return true
			})
			if took > 300*time.Millisecond {
				t.Errorf("node %d is fenced everywhere after %v", id, took)
			}
		}
	})
}
