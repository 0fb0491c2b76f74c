package server

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// A diskCopy is a node's disks at one instant.
type diskCopy struct {
	fs     *vfs.Mem
	stores cluster.Stores
}

// copyDisks copies those of a node, which may be running. Its log must not have been compacted.
func (c *testCluster) copyDisks(id int32) diskCopy {
	synctest.Wait()
	n := c.nodes[id]
	stores, _ := memraft.New()("", nil)
	last, _ := n.stores.Log.LastIndex()
	for i := uint64(1); i <= last; i++ {
		l := new(raft.Log)
		wantError(c.t, "reading an entry", n.stores.Log.GetLog(i, l), nil)
		stores.Log.StoreLog(l)
	}
	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		value, _ := n.stores.Stable.GetUint64([]byte(key))
		stores.Stable.SetUint64([]byte(key), value)
	}
	for _, key := range []string{"LastVoteCand", "voter", "memory"} {
		if value, err := n.stores.Stable.Get([]byte(key)); err == nil {
			stores.Stable.Set([]byte(key), value)
		}
	}
	return diskCopy{n.fs.Clone(), stores}
}

func (c *testCluster) putBack(id int32, disks diskCopy) {
	c.nodes[id].fs = disks.fs
	c.nodes[id].stores = disks.stores
}

// cloneID is the machine of a clone.
const cloneID = 9

// addClone prepares a machine with a copy of a node's disks.
func (c *testCluster) addClone(of int32, settings ...string) {
	c.add(cloneID, "broker,controller", append(settings, fmt.Sprint("node.id=", of))...)
	c.putBack(cloneID, c.copyDisks(of))
}

func (c *testCluster) mustWrite(topic string, records int) {
	c.t.Helper()
	for range records {
		wantError(c.t, "a write", c.write(topic, 0), nil)
	}
}

func (c *testCluster) recoverOn(id int32, lost ...int32) (*cluster.Recovery, error) {
	return c.recoverAs(cluster.InPlace, id, lost...)
}

func (c *testCluster) recoverAs(
	origin cluster.Origin, id int32, lost ...int32,
) (r *cluster.Recovery, err error) {
	n := c.nodes[id]
	err = RecoverWith(c.t.Context(), Options{
		Config: c.config(id), FS: n.fs, Dial: c.dialer(id), Logger: slog.New(slog.DiscardHandler),
		RaftStores: func(string, *slog.Logger) (cluster.Stores, error) { return n.stores, nil },
	}, cluster.RecoveryOptions{Lost: lost, Origin: origin}, func(planned *cluster.Recovery) error {
		r = planned
		return nil
	})
	return r, err
}

func (c *testCluster) awaitDispute(id int32, text string) {
	c.t.Helper()
	c.await(text, func() bool {
		return strings.Contains(fmt.Sprint(c.nodes[id].controller.Disputes()), text)
	})
}

// startPair returns a cluster of the voter 1 and the observer 2.
func startPair(t *testing.T, observerRoles string) *testCluster {
	c := newCluster(t, 1, "controller.quorum.voters=",
		"controller.quorum.bootstrap.servers=127.0.0.1:9093")
	c.start(1)
	c.add(2, observerRoles, "controller.quorum.bootstrap.servers=127.0.0.1:9093,127.0.0.2:9093")
	joined := c.launch(2)
	c.await("the restart", func() bool { return c.nodes[1].restart.Load() != nil })
	c.stop(1)
	c.start(1)
	wantError(t, "join", <-joined, nil)
	settle()
	return c
}

// Whichever node is put back, and whichever starts last, the acknowledged records stay.
func TestSnapshotDoesNotLeadAfterACrash(t *testing.T) {
	for stale := int32(1); stale <= 3; stale++ {
		for late := int32(1); late <= 3; late++ {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.createTopic("t", allReplicas[:1], "min.insync.replicas=1")
				snapshot := c.copyDisks(stale)
				c.mustWrite("t", 3)
				c.crash(1, 2, 3)
				c.putBack(stale, snapshot)
				c.start(others(late)...)
				time.Sleep(20 * time.Second)
				c.start(late)
				c.awaitFullISR("t")
				for id := range c.nodes {
					equal(t, fmt.Sprintf("node %d, with %d stale and %d late", id, stale, late),
						c.history(id, 0), "rrr")
				}
			})
		}
	}
}

// A restore with a shell's * leaves the dot files of a later, clean stop beside the old logs.
func TestLaterDotFilesDoNotVouchForASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", allReplicas[:1], "min.insync.replicas=1")
		snapshot := c.copyDisks(3)
		c.mustWrite("t", 3)
		c.crash(1, 2)
		c.stop(3)
		stopped := c.nodes[3].fs
		entries, err := stopped.ReadDir("/data")
		wantError(t, "listing", err, nil)
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), ".") && !e.IsDir() {
				name := "/data/" + e.Name()
				data, err := vfs.ReadFile(stopped, name, 1<<10)
				wantError(t, "reading", err, nil)
				wantError(t, "writing", vfs.WriteFileAtomic(snapshot.fs, name, data), nil)
			}
		}
		_, err = snapshot.fs.Stat("/data/" + logdir.CleanShutdownFile)
		wantError(t, "the shutdown marker", err, nil)
		c.putBack(3, snapshot)
		c.start(1, 2, 3)
		c.awaitFullISR("t")
		for id := range c.nodes {
			equal(t, fmt.Sprint("node ", id), c.history(id, 0), "rrr")
		}
	})
}

// crash kills nodes at the same instant, on machines that keep running.
func (c *testCluster) crash(ids ...int32) {
	synctest.Wait()
	copies := map[int32]diskCopy{}
	for _, id := range ids {
		copies[id] = c.copyDisks(id)
	}
	c.killProcesses(ids...)
	for id, disks := range copies {
		c.putBack(id, disks)
	}
}

// The copy is from an earlier run, or from the last one with a change of the metadata after it.
func TestOldCopyWithTheOnlyReplicaRefusesToStart(t *testing.T) {
	for name, move := range map[string]func(*testCluster){
		"restart": func(c *testCluster) {
			c.stop(3)
			c.start(3)
		},
		"same run": func(c *testCluster) { c.createTopic("u", allReplicas) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.createTopic("t", [][]int32{{3}})
				c.mustWrite("t", 1)
				old := c.copyDisks(3)
				move(c)
				c.mustWrite("t", 1)
				settle()
				c.crash(3)
				newer := c.copyDisks(3)
				c.putBack(3, old)
				for range 2 {
					expectRefusal(t, c.launch(3), "/data is an old copy, and node 3 had the only "+
						"complete copy of t-0: start the node with its newer disk, or create "+
						"the empty file /data/accept-old-copy")
				}
				c.putBack(3, newer)
				c.start(3)
				equal(t, "the newer disk", c.history(3, 0), "rr")

				c.stop(3)
				c.putBack(3, old)
				c.acceptOldCopy(3)
				c.start(3)
				c.awaitFullISR("t")
				equal(t, "the old copy", c.history(3, 0), "r")
			})
		})
	}
}

func (c *testCluster) acceptOldCopy(id int32) {
	err := vfs.WriteFileAtomic(c.nodes[id].fs, "/data/"+logdir.AcceptOldCopyFile, nil)
	wantError(c.t, "accepting", err, nil)
}

// The copy lacks the dot files or the boot marker. The consent to it does not cover the next one.
func TestEachOldCopyNeedsConsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", [][]int32{{3}})
		c.mustWrite("t", 1)
		for _, missing := range []string{logdir.CleanShutdownFile, logdir.RegistrationFile} {
			c.stop(3)
			old := c.copyDisks(3)
			wantError(t, "removing", old.fs.Remove("/data/"+missing), nil)
			c.start(3)
			c.awaitFullISR("t")
			c.mustWrite("t", 1)
			settle()
			c.stop(3)
			c.putBack(3, old)
			for range 2 {
				expectRefusal(t, c.launch(3), "/data is an old copy")
			}
			c.acceptOldCopy(3)
			c.start(3)
			c.awaitFullISR("t")
			equal(t, "the copy without "+missing, c.history(3, 0), "r")
		}
	})
}

func TestOldCopyCatchesUp(t *testing.T) {
	forQuorums(t, func(t *testing.T, settings []string) {
		c := startCluster(t, settings...)
		c.createTopic("t", allReplicas[:1])
		c.stop(1)
		cold := c.copyDisks(1)
		c.start(1)
		c.awaitFullISR("t")
		c.mustWrite("t", 2)
		c.stop(1)
		c.putBack(1, cold)
		c.start(1)
		c.expectLog(1, "this node's disk is an old copy")
		c.awaitFullISR("t")
		equal(t, "records", c.history(1, 0), "rr")
	})
}

func TestOriginalOutranksAnOldCopyThatHasStartedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPair(t, "broker,controller")
		c.addClone(1)
		c.createTopic("t", [][]int32{{1, 2}})
		c.stop(1)
		copied := c.launch(cloneID)
		c.awaitDispute(2, "node 1 does not lead, because its disk has gone back in time")
		c.start(1)
		wantError(t, "the copy", <-copied, quorum.ErrClone)
		c.awaitFullISR("t")
	})
}

func TestCloneOfTheOnlyVoterAsksItsOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPair(t, "broker,controller")
		c.stop(2)
		c.addClone(1)
		wantError(t, "the clone", <-c.launch(cloneID), quorum.ErrClone)
	})
}

func TestCloneIsRefused(t *testing.T) {
	for name, settings := range map[string][]string{
		"another address": nil,
		"the same address": {
			"advertised.listeners=PLAINTEXT://127.0.0.3:9092,CONTROLLER://127.0.0.3:9093",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, dynamicQuorum...)
				c.createTopic("t", [][]int32{{3}})
				c.addClone(3, settings...)
				epoch := fmt.Sprint(c.image().Broker(3).Epoch)
				wantError(t, "the clone", <-c.launch(cloneID), quorum.ErrClone)
				c.awaitDispute(1, "a copy of node 3 was started")
				c.mustWrite("t", 1)
				equal(t, "the original's epoch", fmt.Sprint(c.image().Broker(3).Epoch), epoch)
			})
		})
	}
}

func TestCloneOfTheOnlyVoterDoesNotLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPair(t, "broker,controller")
		c.addClone(1)
		term := fmt.Sprint(c.nodes[2].controller.Quorum().LeaderEpoch)
		wantError(t, "the clone", <-c.launch(cloneID), quorum.ErrClone)
		c.createTopic("t", [][]int32{{2, 1}})
		equal(t, "the term", fmt.Sprint(c.nodes[2].controller.Quorum().LeaderEpoch), term)
	})
}

// Every partition has other replicas, so only the address tells the copy from its original.
func TestCloneThatStartsFirstLeavesThePlaceToItsOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		c.createTopic("t", allReplicas)
		c.addClone(3)
		c.stop(3)
		settle()
		expectRefusal(t, c.launch(cloneID), "is an old copy, and node 3 has last run at 127.0.0.3:")
		c.start(3)
		c.awaitFullISR("t")
		if log := c.nodes[3].log.String(); strings.Contains(log, "old copy") {
			t.Errorf("the original counts as a copy:\n%s", log)
		}
	})
}

// After a crash, a disk that has moved looks like a snapshot of a node that may return.
func TestNodeMovesToAnotherAddress(t *testing.T) {
	for name, move := range map[string]struct {
		replicas []int32
		unclean  bool
		crashes  bool
		asks     bool
	}{
		"clean stop":        {replicas: []int32{3}},
		"replicated":        {replicas: []int32{3, 1}, crashes: true},
		"unclean elections": {replicas: []int32{3}, unclean: true, crashes: true},
		"only copy":         {replicas: []int32{3}, crashes: true, asks: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, dynamicQuorum...)
				c.createTopic("t", [][]int32{move.replicas},
					fmt.Sprint("unclean.leader.election.enable=", move.unclean))
				c.mustWrite("t", 1)
				settle()
				if move.crashes {
					c.crash(3)
				} else {
					c.stop(3)
				}
				c.addClone(3)
				if move.asks {
					expectRefusal(t, c.launch(cloneID), "/data may be an old copy, and node 3 has "+
						"last run at 127.0.0.3:9092, has not stopped cleanly, and had the only")
					c.awaitDispute(1, "node 3 was started at 127.0.0.9:9092 from what may be an")
					c.acceptOldCopy(cloneID)
				}
				c.start(cloneID)
				c.awaitFullISR("t")
				equal(t, "records", c.history(cloneID, 0), "r")
				equal(t, "disputes", fmt.Sprint(c.nodes[1].controller.Disputes()), "[]")
			})
		})
	}
}

// The clone catches up on the metadata before it finds that it must stop.
func TestRefusedCloneLeavesItsOriginalInnocent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, dynamicQuorum...)
		c.createTopic("t", [][]int32{{3}})
		c.mustWrite("t", 1)
		settle()
		c.addClone(3)
		c.mustWrite("t", 1)
		c.crash(3)
		settle()
		expectRefusal(t, c.launch(cloneID), "may be an old copy")
		c.start(3)
		equal(t, "records", c.history(3, 0), "rr")
	})
}

// Producers start between the copy and the rollback, and others afterwards.
func TestRollbackIssuesNoProducerIDAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "controller.quorum.voters=")
		issued := map[int64]bool{}
		run := func() {
			c.start(1)
			client := c.client(1)
			for range 3 {
				id := do(client, kmsg.NewPtrInitProducerIDRequest()).ProducerID
				if id < 0 || issued[id] {
					t.Errorf("the producer id %d follows %v", id, issued)
				}
				issued[id] = true
			}
			c.stop(1)
			time.Sleep(time.Second)
		}
		run()
		cold := c.copyDisks(1)
		run()
		c.putBack(1, cold)
		run()
	})
}
