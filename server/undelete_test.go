package server

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
)

// startWithDeletedTopic returns a node with a topic t. A deleted topic takes half its disk.
func startWithDeletedTopic(t *testing.T, inject vfs.Injector) (*testNode, *client) {
	n, c := startOnSmallDisk(t, inject, "deleted.topic.retention.ms=86400000")
	c.createTopic("deleted", 1)
	c.createTopic("t", 1)
	c.fill("deleted", budgetDisk/2)
	do(c, &kmsg.DeleteTopicsRequest{
		Version: 5, TimeoutMillis: 1000, TopicNames: []string{"deleted"},
	})
	c.fill("t", budgetDisk/4)
	if len(n.replicas.Kept()) != 1 {
		t.Fatal("the topic is not kept, although the disk has room")
	}
	return n, c
}

func TestDeletedTopicGoesBeforeTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startWithDeletedTopic(t, nil)
		c.fill("t", budgetDisk/2)
		if len(n.replicas.Kept()) != 0 || n.node.Image().NumDeletedTopics() != 0 {
			t.Error("the topic is still kept")
		}
	})
}

// A quota does not show in the free space.
func TestDeletedTopicGoesWhenAWriteFindsNoSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var exceeded atomic.Bool
		n, c := startWithDeletedTopic(t, func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && exceeded.Load() {
				return syscall.EDQUOT
			}
			return nil
		})
		exceeded.Store(true)
		if code, _, _ := c.tryProduce("t"); code == 0 {
			t.Fatal("the write has succeeded")
		}
		time.Sleep(2 * time.Second)
		exceeded.Store(false)
		if len(n.replicas.Kept()) != 0 || n.node.Image().NumDeletedTopics() != 0 {
			t.Error("the topic is still kept")
		}
	})
}

func TestDeletedTopicDoesNotExpireDuringAHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startOnSmallDisk(t, nil, "deleted.topic.retention.ms=1000")
		n.node.HoldsCleanup.Store(true)
		c.createTopic("deleted", 1)
		do(c, &kmsg.DeleteTopicsRequest{
			Version: 5, TimeoutMillis: 1000, TopicNames: []string{"deleted"},
		})
		for _, want := range []int{1, 0} {
			time.Sleep(time.Minute)
			if got := n.node.Image().NumDeletedTopics(); got != want {
				t.Errorf("%d deleted topics, want %d", got, want)
			}
			n.node.HoldsCleanup.Store(false)
		}
	})
}
