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
)

// occupy makes something accept connections at an address, and hang up.
func (c *testCluster) occupy(address string) (release func()) {
	l, _ := c.listen(c.t.Context(), "tcp", address)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	release = func() { l.Close() }
	c.t.Cleanup(release)
	return release
}

func TestRecoveryGivesUpOnlySilentNodes(t *testing.T) {
	for _, address := range []string{"127.0.0.2:9093", "127.0.0.2:9092"} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			c.crash(1, 2, 3)
			c.occupy(address)
			c.reroute(dropping(0, "127.0.0.3:"))
			_, err := c.recoverOn(1)
			want := "node 2 may be running, because " + address + " accepts connections"
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("%v, want %q", err, want)
			}
			r, err := c.recoverOn(1, 2)
			wantError(t, "with the node named", err, nil)
			equal(t, "the reasons", fmt.Sprint(r.Reasons), "[{2 --lost names it, although "+address+
				" accepts connections} {3 nothing answers at 127.0.0.3:9093, and nothing answers "+
				"at 127.0.0.3:9092}]")
		})
	}
}

// The two voters are a majority of the old quorum. They know no address at which the cluster runs.
func TestVotersThatWereGivenUpStopWhenTheyReturn(t *testing.T) {
	for _, moved := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, dynamicQuorum...)
			c.crash(1, 2, 3)
			_, err := c.recoverOn(1)
			wantError(t, "the recovery", err, nil)
			c.start(1)
			if moved {
				c.reroute(dropping(0, "127.0.0.1:"))
			}
			for _, result := range []<-chan error{c.launch(2), c.launch(3)} {
				wantError(t, "a start", <-result, quorum.ErrGivenUp)
			}
		})
	}
}

// In a drill, a copy is recovered on another machine while the cluster is stopped.
func TestRecoveredCopyStopsNoNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		c.add(4, "broker,controller", dynamicQuorum...)
		c.start(4)
		c.crash(1, 2, 3, 4)
		_, err := c.recoverAs(cluster.Drill, 1)
		if !strings.Contains(fmt.Sprint(err), "a drill needs a copy") {
			t.Errorf("a drill in place: %v", err)
		}
		c.addClone(1, "advertised.listeners=PLAINTEXT://127.0.0.2:9092")
		_, err = c.recoverAs(cluster.Drill, cloneID)
		if !strings.Contains(fmt.Sprint(err), "a drill needs a copy") {
			t.Errorf("a drill at a broker's address: %v", err)
		}
		c.addClone(1, "remote.log.storage.url=file:/bucket")
		_, err = c.recoverAs(cluster.Drill, cloneID)
		if !strings.Contains(fmt.Sprint(err), "must not write to the cluster's bucket") {
			t.Errorf("a drill with a bucket: %v", err)
		}
		c.addClone(1)
		_, err = c.recoverOn(cloneID)
		if !strings.Contains(fmt.Sprint(err), "has last run at 127.0.0.1:9093: pass --drill") {
			t.Errorf("without a flag: %v", err)
		}
		_, err = c.recoverAs(cluster.Drill, cloneID)
		wantError(t, "the recovery", err, nil)
		plain := c.nodes[cloneID].settings
		c.nodes[cloneID].settings = append(slices.Clone(plain), "remote.log.storage.url=file:/b")
		expectRefusal(t, c.launch(cloneID), "a drill must not write to the cluster's bucket")
		c.nodes[cloneID].settings = append(slices.Clone(plain),
			"advertised.listeners=PLAINTEXT://127.0.0.2:9092")
		expectRefusal(t, c.launch(cloneID), "the real cluster's clients call 127.0.0.2:9092")
		c.nodes[cloneID].settings = plain
		c.start(cloneID)
		c.add(5, "broker", "remote.log.storage.url=file:/b", "controller.quorum.voters=",
			fmt.Sprintf("controller.quorum.bootstrap.servers=127.0.0.%d:9093", cloneID))
		expectRefusal(t, c.launch(5), "a drill must not write to the cluster's bucket")
		observer := c.launch(4)
		time.Sleep(5 * time.Second)
		c.start(2, 3)
		wantError(t, "the observer", <-observer, nil)
		time.Sleep(10 * time.Second)
		c.start(1)
		for id := range int32(3) {
			if failed := c.nodes[id+1].Failed(); len(failed) > 0 {
				t.Errorf("node %d has failed: %v", id+1, <-failed)
			}
		}
	})
}

func TestRecoveredNodeThatHasMovedCallsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		c.crash(1, 2, 3)
		c.addClone(1)
		_, err := c.recoverAs(cluster.Moved, cloneID)
		wantError(t, "the recovery", err, nil)
		c.start(cloneID)
		for _, result := range []<-chan error{c.launch(2), c.launch(3)} {
			if err := <-result; err != nil {
				wantError(t, "a start", err, quorum.ErrGivenUp)
			}
		}
		time.Sleep(3 * time.Second)
		for _, id := range []int32{2, 3} {
			if s := c.nodes[id].Server; s != nil && len(s.Failed()) == 0 {
				t.Errorf("node %d runs on", id)
			}
		}
	})
}

func TestEmptiedVotersYieldToTheirEarlierCluster(t *testing.T) {
	for _, age := range []time.Duration{time.Minute, 61 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, dynamicQuorum...)
			c.add(4, "broker", dynamicQuorum...)
			c.start(4)
			c.crash(1, 2, 3, 4)
			for id := range int32(3) {
				c.wipe(id + 1)
			}
			c.start(1, 2, 3)
			if age > time.Hour {
				c.stop(1)
				c.stop(2)
				c.stop(3)
				time.Sleep(age)
				c.start(1, 2, 3)
				expectRefusal(t, c.launch(4), "belongs to cluster")
				c.awaitDispute(1, "node 4 at 127.0.0.4:9092 belongs to another cluster")
				return
			}
			waiting := c.launch(4)
			for id := range int32(3) {
				wantError(t, "a founder", <-c.nodes[id+1].Failed(), quorum.ErrSecondCluster)
				c.kill(id + 1)
			}
			<-waiting
		})
	}
}

func TestNodeThatAnswersIsNotRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startFour(t, managed...)
		c.createTopic("t", [][]int32{{1, 2, 4}}, "balancer.exclude=true")
		c.kill(4)
		release := c.occupy("127.0.0.4:9092")
		c.awaitWait("Node 4 stays away, but does not count as lost, because 127.0.0.4:9092 accepts")
		time.Sleep(90 * time.Second)
		equal(t, "replicas", fmt.Sprint(c.partition("t", 0).Replicas), "[1 2 4]")
		equal(t, "voters", fmt.Sprint(c.nodes[1].controller.Member().Voters()), "[1 2 3]")
		release()
		c.awaitWait("Node 4 counts as lost, because 127.0.0.4:9093 refuses connections")
		c.awaitReplicas("t", 1, 2, 3)
	})
}

func TestVoterThatAnswersStaysAVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(managed, dynamicQuorum...)...)
		c.add(4, "broker,controller")
		c.start(4)
		c.kill(3)
		release := c.occupy("127.0.0.3:9093")
		time.Sleep(90 * time.Second)
		c.awaitVoters(1, 2, 3)
		release()
		c.awaitVoters(1, 2, 4)
	})
}

// The emptied machine of a voter joins with another id.
func TestSuccessorAtTheSameAddressKeepsNoVoterAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(managed, dynamicQuorum...)...)
		c.add(4, "broker,controller")
		c.start(4)
		c.kill(3)
		c.add(3, "broker,controller", "node.id=5")
		c.start(3)
		c.awaitWait("Node 3 counts as lost, because it has no known address of its own")
	})
}

func TestNewDiskWaitsWhileItsPredecessorAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		c.add(4, "broker")
		c.start(4)
		c.kill(4)
		release := c.occupy("127.0.0.4:9092")
		c.add(5, "broker", "node.id=4")
		started := c.launch(5)
		time.Sleep(20 * time.Second)
		if len(started) > 0 {
			t.Fatalf("the start has ended: %v", <-started)
		}
		c.expectLog(c.controller(), "its predecessor may be running")
		release()
		wantError(t, "the start", <-started, nil)
	})
}
