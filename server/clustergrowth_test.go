package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/protocol"
)

// dynamicQuorum makes the nodes 1 to 3 found a dynamic quorum.
var dynamicQuorum = []string{
	"controller.quorum.voters=",
	"controller.quorum.bootstrap.servers=127.0.0.1:9093,127.0.0.2:9093,127.0.0.3:9093",
}

// add prepares a node with empty disks and the given process.roles.
func (c *testCluster) add(id int32, roles string, settings ...string) {
	var listeners []string
	if strings.Contains(roles, "broker") {
		listeners = append(listeners, fmt.Sprintf("PLAINTEXT://127.0.0.%d:9092", id))
	}
	if strings.Contains(roles, "controller") {
		listeners = append(listeners, fmt.Sprintf("CONTROLLER://127.0.0.%d:9093", id))
	}
	c.nodes[id] = &testNode{id: id, settings: append([]string{
		"process.roles=" + roles, "listeners=" + strings.Join(listeners, ","),
	}, settings...)}
	c.wipe(id)
}

// forQuorums runs test in a bubble with the settings of a static and of a dynamic quorum.
func forQuorums(t *testing.T, test func(t *testing.T, settings []string)) {
	for name, settings := range map[string][]string{"static": nil, "dynamic": dynamicQuorum} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, settings) })
		})
	}
}

// voterKey returns the id and the directory id of a node, which may be down.
func (c *testCluster) voterKey(id int32) (int32, [16]byte) {
	for _, n := range c.nodes[c.controller()].controller.Member().Nodes() {
		if n.ID == id {
			return id, n.DirectoryID
		}
	}
	return id, protocol.NewUUID()
}

func (c *testCluster) addVoterRequest(id int32) *kmsg.AddRaftVoterRequest {
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.TimeoutMillis = 5000
	req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER"}}
	req.VoterID, req.VoterDirectoryID = c.voterKey(id)
	return req
}

func (c *testCluster) addVoter(through, id int32) string {
	resp := do(c.client(through), c.addVoterRequest(id))
	return fmt.Sprint(codeName(resp.ErrorCode))
}

func (c *testCluster) removeVoter(through, id int32) string {
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = c.voterKey(id)
	resp := do(c.client(through), req)
	return fmt.Sprint(codeName(resp.ErrorCode), " ", orNull(resp.ErrorMessage))
}

func (c *testCluster) awaitVoters(ids ...int32) {
	c.t.Helper()
	c.await(fmt.Sprint("the voters ", ids), func() bool {
		return slices.Equal(c.nodes[c.controller()].controller.Member().Voters(), ids)
	})
}

// settle lets the controller learn the directory ids.
func settle() { time.Sleep(time.Second) }

// Only a node with the right login makes a single node restart, and only a super user adds a voter.
func TestSecuredNodeGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, append(securedCluster(t), "controller.quorum.voters=",
			"controller.quorum.bootstrap.servers=127.0.0.1:9093", "create.topics=t:1:1")...)
		c.start(1)
		asAlice := strings.NewReplacer("plaintext", "controller", "username=bob", "username=alice")
		c.add(4, "broker", asAlice.Replace(plainUsers("secret")))
		expectRefusal(t, c.launch(4), "User:alice may not talk to a voter")
		if c.nodes[1].restart.Load() != nil {
			t.Fatal("a refused node has caused a restart")
		}

		c.add(4, "broker")
		joined := c.launch(4)
		c.await("the restart", func() bool { return c.nodes[1].restart.Load() != nil })
		c.stop(1)
		c.start(1)
		wantError(t, "join", <-joined, nil)
		c.add(2, "broker,controller", dynamicQuorum...)
		c.add(3, "controller", dynamicQuorum...)
		c.start(2, 3)
		settle()
		addVoter := func(user string, id int32) string {
			resp := c.requestAs(user, 4, 9092, c.addVoterRequest(id))
			return codeNames(resp.(*kmsg.AddRaftVoterResponse).ErrorCode)
		}
		equal(t, "alice", addVoter("alice", 2), "CLUSTER_AUTHORIZATION_FAILED")
		equal(t, "bob", addVoter("bob", 2)+addVoter("bob", 3), "00")
		c.requestAs("bob", 4, 9092, &kmsg.AlterPartitionAssignmentsRequest{
			TimeoutMillis: 5000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
				Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
					{Replicas: []int32{1, 4, 2}},
				},
			}},
		})
		c.awaitFullISR("t")
		time.Sleep(95 * time.Second) // the sessions and the unused streams end several times
		c.kill(1)
		if took := c.await("a new leader", func() bool {
			return c.partition("t", 0).Leader == 4
		}); took > 300*time.Millisecond {
			t.Errorf("a new leader after %v", took)
		}
		// Its only bootstrap server is gone, so it needs the addresses that it has stored.
		c.kill(4)
		c.start(4)
	})
}

func TestRemovalKeepsARunningMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		c.add(4, "broker")
		c.start(4)
		settle()
		equal(t, "a broker", c.addVoter(4, 4), "REQUEST_TIMED_OUT")
		leader := c.controller()
		dead := others(leader)[0]
		live := others(leader)[1]
		c.kill(dead)
		for _, id := range []int32{leader, live} {
			if got := c.removeVoter(4, id); !strings.HasPrefix(got, "INVALID_REQUEST") ||
				!strings.Contains(got, fmt.Sprintf("voters [%d] are stopped", dead)) {
				t.Errorf("removing %d: %s", id, got)
			}
		}
		equal(t, "the dead one", c.removeVoter(4, dead), "0 null")
		equal(t, "the leader", c.removeVoter(4, leader), "0 null")
		if got := c.removeVoter(4, live); !strings.HasPrefix(got, "VOTER_NOT_FOUND") {
			t.Errorf("removing the last voter: %s", got)
		}
		c.awaitVoters(live)
		c.kill(leader)
		c.client(4).createTopic("t", 1)
		c.start(dead) // it has missed its removal
		equal(t, "again", c.addVoter(4, dead), "0")
	})
}

// A voter that was down when the quorum became dynamic has no directory id that tools could name.
func TestDeadStaticVoterCanBeRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.kill(3)
		do(c.client(1), &kmsg.UpdateFeaturesRequest{
			Version: 1, TimeoutMillis: 5000,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
				{Feature: cluster.KRaftVersion, MaxVersionLevel: 1, UpgradeType: 1},
			},
		})
		settle()
		unnamed := do(c.client(1), &kmsg.RemoveRaftVoterRequest{VoterID: 2})
		equal(t, "a known voter", codeNames(unnamed.ErrorCode), "INVALID_REQUEST")
		equal(t, "removal", c.removeVoter(1, 3), "0 null")
		c.start(3)
		c.awaitVoters(1, 2)
	})
}

func TestUnregisteringALastCopyNeedsForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.add(4, "broker")
		c.start(4)
		c.createTopic("lone", [][]int32{{4}})
		c.createTopic("copied", [][]int32{{4, 1}})
		req := &kmsg.UnregisterBrokerRequest{BrokerID: 4}
		unregister := func() string { return orNull(do(c.client(2), req).ErrorMessage) }
		equal(t, "running", unregister(), "Broker ID 4 is running")
		c.stop(4)
		if got := unregister(); !strings.Contains(got, "the only complete copy of lone-0. ") {
			t.Errorf("without force: %s", got)
		}
		protocol.PutForced(req)
		equal(t, "with force", unregister(), "")
		equal(t, "nodes", fmt.Sprint(len(c.nodes[c.controller()].controller.Member().Nodes()),
			len(c.image().Brokers())), "3 3")
		req.UnknownTags = kmsg.Tags{}
		equal(t, "again", codeNames(do(c.client(2), req).ErrorCode),
			codeNames(kerr.BrokerIDNotRegistered.Code))
	})
}

func TestVotersGiveUpTheirBrokers(t *testing.T) {
	forQuorums(t, func(t *testing.T, settings []string) {
		c := startCluster(t, settings...)
		c.add(4, "broker")
		c.start(4)
		for id := int32(1); id <= 3; id++ {
			c.stop(id)
			c.nodes[id].settings = []string{"process.roles=controller",
				fmt.Sprintf("listeners=CONTROLLER://127.0.0.%d:9093", id)}
			c.start(id)
		}
		for id := int32(1); id <= 3; id++ {
			resp := do(c.client(4), &kmsg.UnregisterBrokerRequest{BrokerID: id})
			equal(t, "unregistering", orNull(resp.ErrorMessage), "")
		}
		equal(t, "brokers", fmt.Sprint(len(c.image().Brokers())), "1")
		c.kill(c.controller()) // the other two still vote
		c.client(4).createTopic("t", 1)
	})
}

func TestAutoJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(dynamicQuorum, "controller.quorum.auto.join.enable=true")...)
		c.add(4, "controller")
		c.add(5, "broker")
		c.start(4, 5)
		c.awaitVoters(1, 2, 3, 4)
		settle()
		equal(t, "removal", c.removeVoter(5, 4), "0 null")
		time.Sleep(time.Minute)
		c.awaitVoters(1, 2, 3)
		c.stop(4)
		c.start(4)
		c.awaitVoters(1, 2, 3, 4)

		_, old := c.voterKey(3)
		c.kill(3)
		c.wipe(3)
		c.start(3)
		c.awaitVoters(1, 2, 3, 4)
		settle()
		if _, id := c.voterKey(3); id == old {
			t.Error("voter 3 has its old disk")
		}
		c.kill(1) // the new disk votes
		c.client(5).createTopic("t", 1)
	})
}

// A start script formats the first node as standalone whenever its disk is empty.
func TestEmptiedFounderFoundsNoSecondCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3,
			append(dynamicQuorum, "controller.quorum.auto.join.enable=true")...)
		for range 2 {
			c.nodes[1].restart.Store(c.config(1).WithQuorumState(
				config.QuorumState{Initial: config.Standalone}))
			c.start(1)
			if c.nodes[2].Server == nil {
				c.start(2, 3)
				c.createTopic("t", allReplicas)
			}
			c.awaitVoters(1, 2, 3)
			if c.nodes[1].node.Image().Topic("t") == nil {
				t.Fatal("node 1 has founded another cluster")
			}
			c.awaitFullISR("t")
			c.kill(1)
			c.wipe(1)
		}
	})
}

func TestEmptiedBootstrapServersFoundNoSecondCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, dynamicQuorum...)
		c.start(1, 2, 3)
		settle()
		for _, id := range []int32{1, 2} {
			c.kill(id)
			c.add(id, "broker,controller",
				"controller.quorum.bootstrap.servers=127.0.0.1:9093,127.0.0.2:9093")
		}
		time.Sleep(10 * time.Second) // node 3 dials at its slowest
		first := c.launch(1)
		second := c.launch(2)
		if err := cmp.Or(<-first, <-second); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the start has ended with %v", err)
		}
		if log := c.nodes[1].log.String(); !strings.Contains(log, "node 3 belongs to a cluster") {
			t.Error(log)
		}
	})
}

func TestBackupFromBeforeTheGrowthStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "cluster.id="+protocol.NewUUID().String(),
			"controller.quorum.voters=", "controller.quorum.bootstrap.servers=127.0.0.1:9093")
		c.start(1)
		c.add(2, "broker,controller", dynamicQuorum...)
		joined := c.launch(2)
		c.await("the restart", func() bool { return c.nodes[1].restart.Load() != nil })
		c.stop(1)
		c.start(1)
		wantError(t, "join", <-joined, nil)
		c.kill(1)
		c.wipe(1) // it is again a single node with the cluster's id
		c.start(1)
		c.reroute(func(_ int32, address string) string { // only the controller listener is called
			return strings.Replace(address, ":9092", ":1", 1)
		})
		wantError(t, "failure", c.wantRefusal(1, 2*time.Second), quorum.ErrOutgrown)
	})
}

// A member would be advised to empty its directories, and could not be repaired.
func TestSingleNodeWithoutItsMetadataStaysSingle(t *testing.T) {
	c := newCluster(t, 1, dynamicQuorum...)
	cfg := c.config(1)
	disk := c.nodes[1].fs
	if !resolve(disk, cfg).Clustered() {
		t.Error("a new node runs alone")
	}
	wantError(t, "mkdir", disk.MkdirAll(cfg.LogDirs()[0]+"/t-0", 0o755), nil)
	if resolve(disk, cfg).Clustered() {
		t.Error("a node with partitions has become a member")
	}
}
