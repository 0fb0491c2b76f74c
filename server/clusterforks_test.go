package server

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/logdir"
)

func TestOnlyVoterThatHasGoneBackDoesNotLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPair(t, "broker,controller")
		snapshot := c.copyDisks(1)
		c.createTopic("t", [][]int32{{1, 2}})
		c.mustWrite("t", 2)
		settle()
		c.crash(1)
		c.putBack(1, snapshot)
		started := c.launch(1)
		c.awaitDispute(2, "node 1 does not lead, because its disk has gone back in time")
		time.Sleep(time.Second)
		c.expectLog(1, `stop node 2 and run \"oncelog cluster recover\" there`)

		// The voter remembers what it lacks, and takes the recovered metadata as an observer.
		c.stop(2)
		time.Sleep(10 * time.Second)
		r, err := c.recoverOn(2)
		wantError(t, "the recovery", err, nil)
		equal(t, "lost and running", fmt.Sprint(r.Lost, r.Survivors), "[] [1]")
		c.start(2)
		wantError(t, "the voter's start", <-started, nil)
		c.awaitFullISR("t")
		equal(t, "records", c.history(1, 0), "rr")
		equal(t, "disputes", fmt.Sprint(c.nodes[2].controller.Disputes()), "[]")
	})
}

// The voter leads while the observer is down, and writes other entries with the same terms and
// indexes.
func TestOnlyVoterStopsWhenItMeetsAFork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPair(t, "broker")
		c.stop(1)
		cold := c.copyDisks(1)
		c.start(1)
		c.createTopic("t", [][]int32{{2}})
		c.mustWrite("t", 2)
		c.stop(2)
		c.stop(1)
		c.putBack(1, cold)
		c.start(1)
		for i := range 20 {
			c.createTopic(fmt.Sprint("u", i), [][]int32{{1}})
		}
		waiting := c.launch(2)
		err := <-c.nodes[1].Failed()
		if !strings.Contains(err.Error(), "gone back in time, and node 2 has metadata") {
			t.Error(err)
		}
		c.kill(1)
		<-waiting
		if _, err := c.nodes[2].fs.Stat("/data/t-0"); err != nil {
			t.Errorf("the observer has lost its replica: %v", err)
		}

		// The operator chooses the voter's history.
		_, err = c.recoverOn(1)
		wantError(t, "the recovery", err, nil)
		c.start(1, 2)
		c.awaitFullISR("u19")
	})
}

// The observer has stopped first, so the ISR has only the voter, whose disk then goes back.
func TestRecoveryAfterAForkKeepsTheLogsOfItsOwnHistory(t *testing.T) {
	for chosen, want := range map[int32]string{1: "r", 2: "rrr"} {
		synctest.Test(t, func(t *testing.T) {
			c := startPair(t, "broker,controller")
			c.createTopic("t", [][]int32{{1, 2}})
			c.mustWrite("t", 1)
			c.stop(2)
			c.stop(1)
			cold := c.copyDisks(1)
			c.start(1, 2)
			c.awaitFullISR("t")
			c.mustWrite("t", 2)
			c.stop(2)
			c.stop(1)
			c.putBack(1, cold)
			c.start(1)
			waiting := c.launch(2)
			<-c.nodes[1].Failed()
			c.kill(1)
			<-waiting
			var voter <-chan error
			if chosen == 2 {
				voter = c.launch(1)
				settle()
			}
			r, err := c.recoverOn(chosen)
			wantError(t, "the recovery", err, nil)
			equal(t, "overruled", fmt.Sprint(r.Overruled), fmt.Sprint([]int32{3 - chosen}))
			if chosen == 1 {
				voter = c.launch(1)
			}
			c.start(2)
			wantError(t, "the voter's start", <-voter, nil)
			c.awaitFullISR("t")
			equal(t, "the voter's records", c.history(1, 0), want)
			equal(t, "the observer's records", c.history(2, 0), want)
			equal(t, "strays", c.strays(3-chosen), "t-0")
		})
	}
}

// The observer lags, and the copy has its records. The voter is not leading when the two meet.
func TestRecoveryAfterAForkKeepsTheSideWithMoreRecords(t *testing.T) {
	for _, chosen := range []int32{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			c := startPair(t, "broker,controller")
			c.createTopic("t", [][]int32{{1, 2}}, "min.insync.replicas=1")
			c.mustWrite("t", 1)
			c.reroute(dropping(2, "127.0.0.1:9092"))
			c.stop(2)
			c.mustWrite("t", 2)
			snapshot := c.copyDisks(1)
			c.start(2)
			c.createTopic("u", [][]int32{{1}})
			time.Sleep(2 * time.Second)
			c.crash(1, 2)
			c.reroute(func(_ int32, address string) string { return address })
			c.putBack(1, snapshot)
			c.start(1)
			c.stop(1)
			observer := c.launch(2)
			settle()
			<-c.launch(1) // both starts time out
			<-observer
			var voter <-chan error
			if chosen == 2 {
				voter = c.launch(1)
				settle()
			}
			r, err := c.recoverOn(chosen)
			wantError(t, "the recovery", err, nil)
			equal(t, "overruled", fmt.Sprint(r.Overruled), fmt.Sprint([]int32{3 - chosen}))
			if chosen == 1 {
				voter = c.launch(1)
			}
			c.start(2)
			wantError(t, "the voter's start", <-voter, nil)
			c.awaitFullISR("t")
			equal(t, "the records", c.history(2, 0), "rrr")
			equal(t, "strays", c.strays(2), "t-0")
		})
	}
}

// The contested voter stays down, and the operator elects the observer, which then crashes.
func TestElectionEndsAContest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPair(t, "broker,controller")
		c.createTopic("t", [][]int32{{1, 2}}, "min.insync.replicas=1")
		c.reroute(dropping(2, "127.0.0.1:9092"))
		c.stop(2)
		c.mustWrite("t", 3)
		snapshot := c.copyDisks(1)
		c.start(2)
		c.createTopic("u", [][]int32{{1}})
		time.Sleep(2 * time.Second)
		c.crash(1, 2)
		c.reroute(func(_ int32, address string) string { return address })
		c.putBack(1, snapshot)
		c.start(1)
		_, err := c.recoverOn(2)
		wantError(t, "the recovery", err, nil)
		c.kill(1)
		c.start(2)
		c.electUncleanly(2)
		c.mustWrite("t", 1)
		c.killProcesses(2)
		c.heal(1)
		c.heal(2)
		c.start(1, 2)
		c.awaitFullISR("t")
		equal(t, "the records", c.history(1, 0), "r")
	})
}

// electUncleanly asks a node to give t-0 a leader, and waits until that leads.
func (c *testCluster) electUncleanly(through int32) {
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version = 2
	elect.ElectionType = 1
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	c.await("a leader", func() bool {
		do(c.client(through), elect)
		return c.partition("t", 0).Leader >= 0
	})
	settle()
}

// Two of three voters go back, and elect while the third is down.
func TestNodeWithAnotherHistoryIsRefused(t *testing.T) {
	forQuorums(t, func(t *testing.T, settings []string) {
		c := startCluster(t, settings...)
		snapshots := []diskCopy{c.copyDisks(1), c.copyDisks(2)}
		c.createTopic("t", [][]int32{{3, 1}})
		c.mustWrite("t", 2)
		settle()
		settle()
		c.crash(1, 2, 3)
		c.putBack(1, snapshots[0])
		c.putBack(2, snapshots[1])
		c.start(1, 2)
		wantError(t, "the intact node", <-c.launch(3), quorum.ErrForked)
		c.awaitDispute(1, "node 3 has metadata that the controller lacks")
		c.awaitDispute(2, "node 3 has metadata that the controller lacks")

		r, err := c.recoverOn(3)
		wantError(t, "the recovery", err, nil)
		equal(t, "lost and overruled", fmt.Sprint(r.Lost, r.Overruled), "[] [1 2]")
		c.start(3)
		c.awaitFullISR("t")
		equal(t, "records", c.history(1, 0), "rr")
		c.await("agreement", func() bool { return len(c.nodes[1].controller.Disputes()) == 0 })
	})
}

// A voter that is put back and one that lags are a majority without the last entries.
func TestStaleMajorityWaitsForTheVoterThatHasMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		snapshot := c.copyDisks(1)
		c.stop(2)
		c.createTopic("t", [][]int32{{1, 3}})
		settle()
		settle()
		c.crash(1, 3)
		c.putBack(1, snapshot)
		c.start(1, 2, 3)
		c.awaitFullISR("t")
		equal(t, "the controller", fmt.Sprint(c.controller()), "3")
	})
}

// The voter that lags has seen the other further than its copy. The third starts late, or never.
func TestVoterThatHasGoneBackWaitsForAllVoters(t *testing.T) {
	for _, returns := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			snapshot := c.copyDisks(1)
			c.createTopic("seen", allReplicas[:1])
			time.Sleep(3 * time.Second)
			c.stop(2)
			c.createTopic("t", [][]int32{{1, 3}})
			time.Sleep(3 * time.Second)
			c.crash(1, 3)
			c.putBack(1, snapshot)
			waiting := []<-chan error{c.launch(1), c.launch(2)}
			time.Sleep(20 * time.Second)
			c.expectLog(1, "node 3 may have what it has lost")
			if returns {
				c.start(3)
				wantError(t, "a start", <-waiting[1], nil)
				c.awaitFullISR("t")
			} else {
				<-waiting[0] // both starts time out
				<-waiting[1]
				waiting[0] = c.launch(1)
				settle()
				_, err := c.recoverOn(2)
				wantError(t, "the recovery", err, nil)
				c.start(2)
				c.awaitFullISR("seen")
			}
			wantError(t, "a start", <-waiting[0], nil)
		})
	}
}

func TestVoterThatHasGoneBackAwaitsNoFormerVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		snapshot := c.copyDisks(1)
		c.removeVoter(1, 3)
		c.awaitVoters(1, 2)
		c.createTopic("t", [][]int32{{1, 2}})
		time.Sleep(3 * time.Second)
		c.crash(1, 2, 3)
		c.putBack(1, snapshot)
		c.start(1, 2)
		c.awaitFullISR("t")
	})
}

// batchHeaders returns those of a node's replica of partition 0, as text.
func (c *testCluster) batchHeaders(id int32, topic string) (text string) {
	for b, err := range c.nodes[id].replicas.Get(topic, 0).Batches(0) {
		wantError(c.t, "reading a batch", err, nil)
		text += fmt.Sprintf("%+v\n", b.Header())
	}
	return text
}

// strays returns the partitions of which a node has a stray directory.
func (c *testCluster) strays(id int32) string {
	var names []string
	for _, name := range c.copies(id) {
		if topic, i, suffix, _ := logdir.ParseDirName(name); suffix == logdir.StraySuffix {
			names = append(names, fmt.Sprint(topic, "-", i))
		}
	}
	return strings.Join(names, " ")
}

// Both histories write with the same leader epoch, and at the same offsets.
func TestRecoveryAfterAForkMixesNoLogs(t *testing.T) {
	for _, forked := range []int{1, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			c.createTopic("t", allReplicas[:1], "min.insync.replicas=1")
			c.mustWrite("t", 1)
			settle()
			snapshots := []diskCopy{c.copyDisks(1), c.copyDisks(2)}
			for range 2 {
				leader := c.partition("t", 0).Leader
				c.stop(leader)
				c.start(leader)
				c.awaitFullISR("t")
			}
			c.mustWrite("t", 2)
			time.Sleep(3 * time.Second)
			want := c.batchHeaders(3, "t")
			c.crash(1, 2, 3)
			c.putBack(1, snapshots[0])
			c.putBack(2, snapshots[1])
			c.start(1, 2)
			c.electUncleanly(1)
			c.mustWrite("t", forked)
			c.createTopic("u", [][]int32{{1}})
			c.mustWrite("u", 1)
			wantError(t, "the intact node", <-c.launch(3), quorum.ErrForked)
			_, err := c.recoverOn(3)
			wantError(t, "the recovery", err, nil)
			c.start(3)
			c.awaitFullISR("t")
			for id := range c.nodes {
				equal(t, fmt.Sprint("the log of node ", id), c.batchHeaders(id, "t"), want)
			}
			equal(t, "the strays of node 1", c.strays(1), "t-0 u-0")
		})
	}
}

// compactMetadata leaves a node only the last entry of raft's log.
func (c *testCluster) compactMetadata(id int32) {
	r := c.nodes[id].controller.Member().Raft()
	limits := r.ReloadableConfig()
	limits.TrailingLogs = 1
	wantError(c.t, "the limits", r.ReloadConfig(limits), nil)
	for round := range 2 { // the log also serves the previous snapshot
		for i := range 10 {
			c.createTopic(fmt.Sprint("filler-", round, "-", i), [][]int32{{id}})
		}
		wantError(c.t, "a snapshot", r.Snapshot().Error(), nil)
	}
}

// Both histories have the same terms, and one node has compacted the other's last entry.
func TestForkIsFoundAfterCompaction(t *testing.T) {
	for _, compacted := range []int32{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			c := startPair(t, "broker,controller")
			c.stop(1)
			cold := c.copyDisks(1)
			c.start(1)
			c.createTopic("t", [][]int32{{2}})
			if compacted == 2 {
				c.compactMetadata(2)
			}
			c.stop(2)
			c.stop(1)
			c.putBack(1, cold)
			c.start(1)
			if compacted == 1 {
				c.compactMetadata(1)
			} else {
				c.stop(1) // so it never learns of the fork while it leads
			}
			waiting := c.launch(2)
			if compacted == 1 {
				<-c.nodes[1].Failed()
				c.kill(1)
			} else {
				settle()
				<-c.launch(1)
			}
			<-waiting
			voter := c.launch(1)
			settle()
			r, err := c.recoverOn(2)
			wantError(t, "the recovery", err, nil)
			equal(t, "overruled", fmt.Sprint(r.Overruled), "[1]")
			c.start(2)
			wantError(t, "the voter's start", <-voter, nil)
			c.awaitFullISR("t")
		})
	}
}

// The chosen node lags. Of the two replicas of the other history, one stays down.
func TestElectionPrefersAContestedReplicaThatHasMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas[:1])
		c.reroute(func(from int32, address string) string {
			return dropping(3, "127.0.0.2:9092")(from, dropping(3, "127.0.0.1:9092")(from, address))
		})
		c.stop(3)
		c.mustWrite("t", 3)
		snapshots := []diskCopy{c.copyDisks(1), c.copyDisks(2)}
		c.start(3)
		c.createTopic("u", [][]int32{{1}})
		time.Sleep(2 * time.Second)
		c.crash(1, 2, 3)
		c.reroute(func(_ int32, address string) string { return address })
		c.putBack(1, snapshots[0])
		c.putBack(2, snapshots[1])
		c.start(1, 2)
		_, err := c.recoverOn(3)
		wantError(t, "the recovery", err, nil)
		c.kill(2)
		c.start(3)
		c.await("node 1", func() bool { return !c.nodes[3].controller.Image().Broker(1).Fenced })
		c.electUncleanly(3)
		equal(t, "the records", c.history(1, 0), "rrr")
	})
}
