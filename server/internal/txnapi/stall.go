package txnapi

import (
	"hash/maphash"
	"strings"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/network"
)

const (
	// stallInterval is the silence after AddOffsetsToTxn that may be a stall. Most applications
	// send EndTxn within milliseconds.
	stallInterval = 2 * time.Second
	// maxWakeUps bounds the memory for wake-ups. If one is forgotten, it may be repeated.
	maxWakeUps = 10_000
)

// wakeIfStalled spares librdkafka a stall after AddOffsetsToTxn (librdkafka issues 5456 and 5511).
//
// That client caches the group's coordinator. If that node is down, the client sends no
// TxnOffsetCommit, and looks for another coordinator only when one of its connections goes up or
// down. So this closes the silent connection, which the client then opens again.
//
// An application may also be slow to commit. So a producer is woken only once for each change of
// the group's coordinator.
func (h *Handler) wakeIfStalled(r *network.Request, transactionalID string, groupPartition int32) {
	if !isLibrdkafka(r.Session.SoftwareName) {
		return
	}
	r.CloseIfSilent(stallInterval, func() bool {
		t := h.Image().Topic(cluster.ConsumerOffsets)
		if t == nil || int(groupPartition) >= len(t.Partitions) {
			return false
		}
		p := t.Partitions[groupPartition]
		key := wakeUp{maphash.String(idSeed, transactionalID), groupPartition}
		if p.Leader < 0 || !h.wakeUps.first(key, p.LeaderEpoch) {
			return false
		}
		h.Log.Info("closing the connection of a producer that may wait for a former group "+
			"coordinator", "transactionalId", transactionalID)
		return true
	})
}

// isLibrdkafka recognizes the library, and the bindings that give it their own name.
func isLibrdkafka(software string) bool {
	return strings.Contains(software, "rdkafka") || strings.HasPrefix(software, "confluent-kafka")
}

var idSeed = maphash.MakeSeed()

type wakeUp struct {
	idHash         uint64 // of the transactional ID, which may be long
	groupPartition int32
}

// wakeUps has the leader epoch of the group's partition at each producer's last wake-up.
type wakeUps struct {
	mu     sync.Mutex
	epochs map[wakeUp]int32
}

// first notes a wake-up, and reports whether it is the first in the epoch. In epoch 0, the
// coordinator has never changed.
func (w *wakeUps) first(key wakeUp, epoch int32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.epochs[key] == epoch {
		return false
	}
	if w.epochs == nil || len(w.epochs) >= maxWakeUps {
		w.epochs = map[wakeUp]int32{}
	}
	w.epochs[key] = epoch
	return true
}
