package server

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"oncelog/logdir"
)

// A fullLog rejects new entries while it is full.
type fullLog struct {
	raft.LogStore
	full atomic.Bool
}

func (l *fullLog) StoreLogs(logs []*raft.Log) error {
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return l.LogStore.StoreLogs(logs)
}

// Without the recorded epoch, a kill would remove the node from the ELR although it lost nothing.
func TestBrokerEpochIsRecordedBeforeTheImageHasIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		n := c.nodes[3]
		old := c.image().Broker(3).Epoch
		c.kill(3)
		log := &fullLog{LogStore: n.stores.Log}
		log.full.Store(true)
		n.stores.Log = log
		started := c.launch(3)
		c.await("the registration", func() bool { return c.image().Broker(3).Epoch != old })
		synctest.Wait()
		got := logdir.ReadBootMarker(n.fs, "/data")
		want := c.image().Broker(3).Epoch
		if got != want {
			t.Errorf("the boot marker has epoch %d, want %d", got, want)
		}
		log.full.Store(false)
		if err := <-started; err != nil {
			t.Fatal(err)
		}
	})
}
