package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// killProcesses is like kill for several nodes at once, on machines that keep running.
func (c *testCluster) killProcesses(ids ...int32) {
	synctest.Wait()
	for _, id := range ids {
		disk := c.nodes[id].fs.Clone()
		defer func() { c.nodes[id].fs = disk }()
		c.isolate(id)
	}
	for _, id := range ids {
		c.kill(id)
	}
}

// The last leader has lost its log, and the only complete copy is on a node that returns later.
func TestLongestLogLeadsAfterALoss(t *testing.T) {
	const segment = "/data/t-0/00000000000000000000.log"
	for name, lose := range map[string]func(*vfs.Mem) error{
		"segment":   func(m *vfs.Mem) error { return m.Remove(segment) },
		"directory": func(m *vfs.Mem) error { return m.RemoveAll("/data/t-0") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.createTopic("t", allReplicas[:1], "min.insync.replicas=1")
				produce := func() {
					if code, _ := c.client(1).timedProduce(-1); code != 0 {
						t.Fatalf("error %d", code)
					}
				}
				produce()
				c.stop(2)
				produce()
				c.stall(2)
				c.start(2)
				c.killProcesses(3)
				c.await("one replica", func() bool { return len(c.partition("t", 0).ISR) == 1 })
				time.Sleep(10 * time.Second) // the high watermark is checkpointed
				c.killProcesses(1)
				if err := lose(c.nodes[1].fs); err != nil {
					t.Fatal(err)
				}
				c.heal(2)
				c.start(1)
				time.Sleep(time.Minute)
				if p := c.partition("t", 0); p.Leader >= 0 {
					t.Fatalf("elected without node 3: %+v", p)
				}
				c.start(3)
				c.awaitFullISR("t")
				for id := range c.nodes {
					if o := c.replica(id).Offsets(); o.End != 2 {
						t.Errorf("node %d has %+v", id, o)
					}
				}
			})
		})
	}
}

// The controller has accepted a registration, and the node is killed before it records the epoch.
// The node has the only replica, so it would not start as an old copy.
func TestKillDuringARegistrationMakesNoOldCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.createTopic("t", [][]int32{{2}})
		c.stop(2)
		n := c.nodes[2]
		old := c.image().Broker(2).Epoch
		var beforeWrite *vfs.Mem
		n.inject = func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, logdir.RegistrationFile) {
				beforeWrite = n.fs.Clone()
			}
			return nil
		}
		c.start(2)
		unanswered := beforeWrite // the last write of a start records the new epoch
		c.killProcesses(2)
		if got := logdir.ReadBootMarker(unanswered, "/data"); got != old {
			t.Fatalf("the boot marker has epoch %d, want %d", got, old)
		}
		n.fs = unanswered
		n.inject = nil
		c.start(2)
		c.awaitFullISR("t")
	})
}
