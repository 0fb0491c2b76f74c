package server

import (
	"errors"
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
	"oncelog/protocol/report"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/control"
)

var managed = []string{"balancer.enable=true", "balancer.rebuild.after.ms=20000"}

func (c *testCluster) command(op string, node int32) error {
	_, err := control.ToController[control.None](c.t.Context(), c.nodes[1].operations.Client(),
		control.FlatCommand(op), adminapi.NodeRequest{Node: node})
	return err
}

func (c *testCluster) awaitWait(text string) {
	c.t.Helper()
	c.await(text, func() bool {
		time.Sleep(time.Second)
		m, _ := control.ToController[report.Management](c.t.Context(),
			c.nodes[1].operations.Client(), adminapi.DescribeManagement, adminapi.DescribeRequest{})
		return strings.Contains(fmt.Sprint(m.Waits), text)
	})
}

func (c *testCluster) awaitReplicas(topic string, want ...int32) {
	c.t.Helper()
	c.await(fmt.Sprint(topic, " on ", want), func() bool {
		p := c.partition(topic, 0)
		return slices.Equal(slices.Sorted(slices.Values(p.Replicas)), want) &&
			len(p.ISR) == len(want)
	})
}

func startFour(t *testing.T, settings ...string) *testCluster {
	c := newCluster(t, 4, settings...)
	c.start(1, 2, 3, 4)
	return c
}

func TestOnlyAManagedClusterRebuilds(t *testing.T) {
	for _, settings := range [][]string{managed, managed[1:]} {
		synctest.Test(t, func(t *testing.T) {
			c := startFour(t, settings...)
			c.createTopic("t", [][]int32{{1, 2, 4}}, "balancer.exclude=true")
			c.client(1).produceAtOnce(-1, 0)
			c.kill(4)
			time.Sleep(15 * time.Second)
			equal(t, "before the delay", fmt.Sprint(c.partition("t", 0).Replicas), "[1 2 4]")
			time.Sleep(15 * time.Second)
			equal(t, "after it", fmt.Sprint(c.partition("t", 0).Replicas),
				map[int]string{2: "[1 2 3]", 1: "[1 2 4]"}[len(settings)])
		})
	}
}

// The brokers have last reported when the partitions were empty.
func TestNewlyEnabledBalancerRespectsABudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, "message.max.bytes=8000000")
		c.nodes[3].settings = []string{"log.disk.budget=16MiB"}
		c.start(1, 2, 3)
		c.createTopic("t", [][]int32{{1}, {1}, {1}})
		time.Sleep(5 * time.Second)
		for p := range int32(3) {
			for range 3 {
				c.client(1).produce("t", p, batch(t, 1, 6<<20))
			}
		}
		c.client(1).alter(kmsg.ConfigResourceTypeBroker, "", "balancer.enable=true")
		onTwo := false
		for range 600 {
			time.Sleep(100 * time.Millisecond)
			for p := range int32(3) {
				replicas := c.partition("t", p).Replicas
				onTwo = onTwo || slices.Contains(replicas, 2)
				if slices.Contains(replicas, 3) {
					t.Fatalf("t-%d is on %v", p, replicas)
				}
			}
		}
		equal(t, "balanced", fmt.Sprint(onTwo), "true")
	})
}

func TestRebuildEndsWhenItsNodeReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startFour(t, managed...)
		c.createTopic("t", [][]int32{{1, 2, 4}}, "balancer.exclude=true")
		c.client(1).produceAtOnce(-1, 0)
		c.stall(3)
		c.kill(4)
		c.await("the rebuild", func() bool { return c.partition("t", 0).Moving() })
		c.start(4)
		c.awaitReplicas("t", 1, 2, 4)
	})
}

// With no other node to take it, the replica starts over on the second disk of its own.
func TestReplicaOfAFailedDirectoryIsRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		c := newCluster(t, 3, managed...)
		c.nodes[3].settings = []string{"log.dirs=/data,/more", "metadata.log.dir=/meta"}
		c.nodes[3].inject = func(op vfs.Op) error {
			if failing.Load() && strings.HasPrefix(op.Name, "/data") {
				return syscall.EIO
			}
			return nil
		}
		c.start(1, 2, 3)
		c.createTopic("t", [][]int32{{1, 2, 3}})
		c.client(1).produceAtOnce(-1, 0)
		failing.Store(true)
		c.client(1).timedProduce(1)
		c.await("the failure", func() bool { return len(c.partition("t", 0).ISR) == 2 })
		c.awaitFullISR("t")
		equal(t, "records", c.history(3, 0), "rr")
		if _, err := c.nodes[3].fs.Stat("/more/t-0"); err != nil {
			t.Error(err)
		}
	})
}

func TestRemovalWaitsForALastCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startFour(t, managed...)
		c.createTopic("t", [][]int32{{4}}, "balancer.exclude=true")
		c.client(4).produceAtOnce(-1, 0)
		c.kill(4)
		wantError(t, "remove", c.command(report.NodeRemoving, 4), nil)
		c.awaitWait("Node 4 keeps 1 replica, because there is no leader to copy from")
		time.Sleep(25 * time.Second) // beyond the delay of a rebuild
		c.start(4)
		c.await("the removal", func() bool { return c.image().Broker(4) == nil })
		equal(t, "records", c.history(c.partition("t", 0).Leader, 0), "r")
		if err := <-c.nodes[4].Failed(); !errors.Is(err, ErrRemoved) {
			t.Error(err)
		}
	})
}

// Neither needs the balancer to be on.
func TestCordonAndDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startFour(t)
		c.createTopic("t", [][]int32{{1, 2, 4}})
		wantError(t, "cordon", c.command(report.NodeCordoned, 3), nil)
		wantError(t, "drain", c.command(report.NodeDraining, 4), nil)
		c.awaitWait("is cordoned")
		if err := c.command(report.NodeDraining, 2); !errors.Is(err, kerr.InvalidRequest) {
			t.Errorf("a second drain: %v", err)
		}
		wantError(t, "uncordon", c.command(report.OpUncordon, 3), nil)
		c.awaitReplicas("t", 1, 2, 3)
	})
}

func TestBalancerAcceptsAnOperatorsFactor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(managed, "balancer.min.replication.factor=3")...)
		c.createTopic("t", [][]int32{{1}})
		c.awaitReplicas("t", 1, 2, 3)
		wantError(t, "reassign", c.reassign("t", 2), nil)
		time.Sleep(time.Minute)
		c.awaitReplicas("t", 2)
	})
}

// The cluster does not know the disk of such a node. Another can then be admitted with its id.
func TestNodeThatIsRemovedBeforeItsFirstStartStaysOut(t *testing.T) {
	for _, roles := range []string{"broker,controller", "broker", "controller"} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, dynamicQuorum...)
			send := func(op string) {
				t.Helper()
				wantError(t, op, c.command(op, 4), nil)
				settle()
			}
			send(report.OpAdmit)
			send(report.NodeRemoving)
			c.add(4, roles, "controller.quorum.auto.join.enable="+fmt.Sprint(roles != "broker"))
			wantError(t, "the first start", <-c.launch(4), ErrRemoved)
			settle()
			wantError(t, "the second", <-c.launch(4), ErrRemoved)
			if c.image().Broker(4) != nil {
				t.Error("it has registered")
			}
			if log := c.nodes[c.controller()].log.String(); strings.Contains(log, "voter=4") {
				t.Errorf("it has got a vote:\n%s", log)
			}

			for _, op := range []string{report.OpAdmit, report.NodeRemoving, report.OpAdmit} {
				send(op)
			}
			c.add(4, roles)
			c.start(4)
			settle()
			select {
			case err := <-c.nodes[4].Failed():
				t.Errorf("its successor: %v", err)
			default:
			}
		})
	}
}
