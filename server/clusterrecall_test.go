package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/internal/refusal"
	"oncelog/logdir"
	"oncelog/server/internal/recall"
)

// runAlone starts a node that is down with empty disks, as a standalone broker without a controller
// listener.
func (c *testCluster) runAlone(id int32, settings ...string) *testNode {
	c.t.Helper()
	c.add(id, "broker", append([]string{
		"controller.quorum.voters=", "controller.quorum.bootstrap.servers=",
	}, settings...)...)
	c.start(id)
	return c.nodes[id]
}

// wantRefusal checks that a node stops serving in time, and does not start after a power failure.
func (c *testCluster) wantRefusal(id int32, within time.Duration) (failure error) {
	c.t.Helper()
	select {
	case failure = <-c.nodes[id].Failed():
	case <-time.After(within):
		c.t.Fatalf("node %d runs on", id)
	}
	wantError(c.t, "failure", failure, ErrRefused)
	if _, err := c.connect(0, fmt.Sprintf("127.0.0.%d:9092", id)); err == nil {
		c.t.Error("it accepts clients until it is stopped")
	}
	c.kill(id)
	advice := fmt.Sprintf(`"oncelog join TOKEN --replace %d"`, id)
	err := <-c.launch(id)
	wantError(c.t, "the next start", err, ErrRefused)
	if !strings.Contains(fmt.Sprint(err), advice) {
		c.t.Errorf("%v lacks %s", err, advice)
	}
	return failure
}

func (c *testCluster) wantSighting(by, of int32, want recall.Occupant) {
	c.t.Helper()
	synctest.Wait()
	seen := c.nodes[by].caller.Sightings()
	if len(seen) != 1 || seen[0].NodeID != of || seen[0].Occupant != want {
		c.t.Errorf("node %d has found %#v, want %d at node %d", by, seen, want, of)
	}
}

func TestEmptiedNodeStops(t *testing.T) {
	forQuorums(t, func(t *testing.T, settings []string) {
		c := startCluster(t, settings...)
		c.kill(2)
		time.Sleep(time.Minute)
		c.runAlone(2, "create.topics=t:1:1")
		failure := c.wantRefusal(2, 300*time.Millisecond)
		for _, want := range []string{"1 topic (t) in /data", "use another port"} {
			if !strings.Contains(failure.Error(), want) {
				t.Errorf("%v lacks %q", failure, want)
			}
		}
		controller := c.controller()
		c.wantSighting(controller, 2, recall.SingleStopped)
		c.awaitDispute(4-controller, "node 2 has started alone at 127.0.0.2:9092")
		if seen := c.nodes[4-controller].caller.Sightings(); seen != nil {
			t.Errorf("a follower has called: %v", seen)
		}

		// Without the file, the next call stops it again.
		wantError(t, "remove", c.nodes[2].fs.Remove("/data/"+refusal.File), nil)
		c.start(2)
		c.wantRefusal(2, 300*time.Millisecond)
	})
}

// startGrownPair returns a cluster of the voter 1, which has run alone, and the observer 2.
func startGrownPair(t *testing.T) *testCluster {
	c := newCluster(t, 1, "controller.quorum.voters=",
		"controller.quorum.bootstrap.servers=127.0.0.1:9093")
	c.start(1)
	c.add(2, "broker")
	joined := c.launch(2)
	c.await("the restart", func() bool { return c.nodes[1].restart.Load() != nil })
	c.stop(1)
	c.start(1)
	wantError(t, "join", <-joined, nil)
	return c
}

// The observer starts after the emptied voter, whose controller listener may refuse it.
func TestNodeThatCannotStartStopsTheEmptiedVoter(t *testing.T) {
	for _, roles := range []string{"broker", "broker,controller"} {
		t.Run(roles, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startGrownPair(t)
				settle()
				c.createTopic("t", [][]int32{{1}}) // no snapshot ends in a change of members
				// The image of a node without a leader is that of its snapshot.
				raft := c.nodes[2].controller.Member().Raft()
				wantError(t, "snapshot", raft.Snapshot().Error(), nil)
				c.kill(2)
				c.kill(1)
				c.add(1, roles, "controller.quorum.bootstrap.servers=")
				c.start(1)
				started := c.launch(2)
				c.wantRefusal(1, 300*time.Millisecond)
				if <-started == nil {
					t.Error("the observer has started without its voter")
				}
			})
		})
	}
}

func TestEmptiedOnlyVoterStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startGrownPair(t)
		c.kill(1)
		c.runAlone(1)
		c.wantRefusal(1, 300*time.Millisecond)
		c.wantSighting(2, 1, recall.SingleStopped)
	})
}

func TestDedicatedControllerCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "controller.quorum.voters=",
			"controller.quorum.bootstrap.servers=127.0.0.1:9093")
		c.add(1, "controller")
		c.add(2, "broker")
		c.start(1, 2)
		c.kill(2)
		c.runAlone(2)
		c.wantRefusal(2, 300*time.Millisecond)
	})
}

const topicFile = "t-0/" + logdir.MetadataFile

// backdate gives files of a node an age.
func (c *testCluster) backdate(id int32, age time.Duration, names ...string) {
	c.t.Helper()
	for _, name := range names {
		wantError(c.t, name, c.nodes[id].fs.SetModTime("/data/"+name, time.Now().Add(-age)), nil)
	}
}

// The image of a machine has an old directory, which gets its first topic before the call arrives.
func TestNewTopicDoesNotProtectAnOldDirectory(t *testing.T) {
	for name, meanwhile := range map[string]func(*testCluster){
		"at once": func(*testCluster) {},
		"after a restart": func(c *testCluster) {
			c.stop(2)
			c.start(2)
		},
		"after the clock is set": func(c *testCluster) { c.backdate(2, 48*time.Hour, topicFile) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.kill(2)
				c.controller()
				c.isolate(2)
				c.runAlone(2, "create.topics=t:1:1")
				synctest.Wait()
				c.backdate(2, 48*time.Hour, logdir.PropertiesFile)
				meanwhile(c)
				c.heal(2)
				c.wantRefusal(2, 3*time.Second)
			})
		})
	}
}

// The names of the cluster lead to a broker that has been in use, or to one that has security.
func TestOtherBrokerAtAMembersAddressGoesOn(t *testing.T) {
	inUse := func(*testing.T) []string { return []string{"create.topics=t:1:1"} }
	for name, row := range map[string]struct {
		settings func(*testing.T) []string
		age      time.Duration
	}{
		"in use":  {inUse, time.Hour},
		"secured": {securedCluster, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				settings := row.settings(t)
				if row.age == 0 { // even the cluster's id is not enough
					settings = append(settings, "cluster.id="+c.image().ClusterID)
				}
				c.kill(2)
				controller := c.controller()
				c.isolate(2)
				n := c.runAlone(2, settings...)
				if row.age != 0 {
					c.stop(2)
					c.backdate(2, row.age, logdir.PropertiesFile, topicFile)
					c.start(2)
				}
				c.heal(2)
				select {
				case err := <-n.Failed():
					t.Fatal(err)
				case <-time.After(time.Minute):
				}
				c.wantSighting(controller, 2, recall.SingleRunning)
				c.awaitDispute(controller, "a single broker runs at 127.0.0.2:9092")
				if lines := strings.Count(n.log.String(), "continuing alone"); lines != 1 {
					t.Errorf("it has logged %d calls", lines)
				}
			})
		})
	}
}

func TestSecuredBackupStopsForItsSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, securedCluster(t)...)
		c.secrets = [][]byte{[]byte("shared")}
		c.start(1, 2, 3)
		id := c.image().ClusterID
		c.kill(1)
		c.runAlone(1, "cluster.id="+id)
		wantError(t, "failure", c.wantRefusal(1, 300*time.Millisecond), quorum.ErrOutgrown)
	})
}

// A call that waits in the backlog of a member that starts is neither a bad request nor a login.
func TestMemberAnswersACallQuietly(t *testing.T) {
	for name, settings := range map[string]func(*testing.T) []string{
		"open": func(*testing.T) []string { return nil }, "secured": securedCluster,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, settings(t)...)
				controller := c.controller()
				id := controller%3 + 1
				c.reroute(func(from int32, address string) string {
					if address == fmt.Sprintf("127.0.0.%d:9093", id) {
						return ""
					}
					return address
				})
				time.Sleep(10 * time.Second)
				c.wantSighting(controller, id, recall.Member)
				log := c.nodes[id].log.String()
				if strings.Contains(log, "connection closed") ||
					strings.Contains(log, "authentication failed") {
					t.Error(log)
				}
				c.reroute(nil)
				c.await("the end of the calls", func() bool {
					return c.nodes[controller].caller.Sightings() == nil
				})
			})
		})
	}
}

func TestNoCallsWhileAllNodesAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.add(4, "broker")
		c.start(4)
		settle()
		for id, n := range c.nodes {
			if seen := n.caller.Sightings(); seen != nil {
				t.Errorf("node %d calls %#v", id, seen)
			}
		}
	})
}

func TestLoopbackIsCalledOnlyWithoutOtherAddresses(t *testing.T) {
	local := []cluster.Endpoint{{Host: "localhost", Port: 1}, {Host: "::1", Port: 2}, {}}
	if got := brokerAddresses(local); !slices.Equal(got, []string{"localhost:1", "[::1]:2"}) {
		t.Error(got)
	}
	both := append(local, cluster.Endpoint{Host: "kafka-1", Port: 3})
	if got := brokerAddresses(both); !slices.Equal(got, []string{"kafka-1:3"}) {
		t.Error(got)
	}
}

// Lost disks are the usual reason for a recovery.
func TestEmptiedNodeStopsAfterItWasGivenUp(t *testing.T) {
	forQuorums(t, func(t *testing.T, settings []string) {
		c := startCluster(t, settings...)
		time.Sleep(2 * time.Second) // The nodes store what they have seen.
		c.crash(1, 2, 3)
		_, err := c.recoverOn(1)
		wantError(t, "the recovery", err, nil)
		c.start(1)
		time.Sleep(time.Minute)
		c.runAlone(2)
		c.wantRefusal(2, 1100*time.Millisecond)
	})
}
