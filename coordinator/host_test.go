package coordinator_test

import (
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/protocol"
)

// Get fails with COORDINATOR_LOAD_IN_PROGRESS during a load. Recover runs before any operation.
func TestGetDuringLoad(t *testing.T) {
	h := newHarness(t)
	h.mustDo(put("a", "1"))
	h.takeEffects()
	h.host.Unload(0, 1)
	slow := &slowLog{Log: h.log.Next(true), open: make(chan struct{})}
	h.host.Load(0, 2, slow)
	if _, err := h.host.Get(0); !errors.Is(err, kerr.CoordinatorLoadInProgress) {
		t.Error(err)
	}
	if _, more := h.host.Shards(); !more {
		t.Error("no shard is loading")
	}
	close(slow.open)
	if err := h.host.AwaitLoaded(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	if v := h.mustDo(get("a")); v != "1" {
		t.Error(v)
	}
	if e := h.takeEffects(); e != "a=1" {
		t.Errorf("effects %q", e)
	}
	if loaded, more := h.host.Shards(); len(loaded) != 1 || more {
		t.Error(loaded, more)
	}
}

// The effects of Recover are delivered only when the whole loaded log is committed.
func TestRecoverWaitsForCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.log.Hold()
		h.shard().Do(put("a", "1"))
		h.host.Unload(0, 1)
		h.load(2) // the log end is still above the high watermark
		synctest.Wait()
		if e := h.takeEffects(); e != "" {
			t.Errorf("effects %q", e)
		}
		h.log.Commit()
		synctest.Wait()
		if e := h.takeEffects(); e != "a=1" {
			t.Errorf("effects %q", e)
		}
		h.host.Close()
	})
}

// A new coordinator answers no read until the high watermark has passed what it loaded.
func TestReadWaitsForLoadedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.log.Hold()
		h.shard().Do(put("a", "1"))
		synctest.Wait() // the loading goroutine may still run the shard
		h.load(2)
		read := h.shard().Do(get("a"))
		synctest.Wait()
		if read.Ready() {
			t.Error("the read did not wait")
		}
		h.log.Commit()
		if v, err := read.Await(t.Context()); v != "1" || err != nil {
			t.Error(v, err)
		}
		h.host.Close()
	})
}

// Each caller waits for at most the timeout. The effect follows when the record commits after all.
func TestUncommittedReplyTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.log.Hold()
		start := time.Now()
		write := h.shard().Do(put("a", "1"))
		time.Sleep(time.Minute)
		for i, call := range []coordinator.Pending{write, h.shard().Do(get("a"))} {
			_, err := call.Await(t.Context())
			took := time.Since(start) - time.Duration(i)*time.Minute
			if !errors.Is(err, kerr.CoordinatorNotAvailable) || took != commitTimeout {
				t.Errorf("call %d: %v after %v", i, err, took)
			}
		}
		if e := h.takeEffects(); e != "" {
			t.Errorf("effects %q", e)
		}
		h.log.Commit()
		synctest.Wait()
		if e, v := h.takeEffects(), h.mustDo(get("a")); e != "a=1" || v != "1" {
			t.Errorf("effects %q, value %q", e, v)
		}
		h.host.Close()
	})
}

// A partially loaded machine serves no requests.
func TestBadRecordFailsLoad(t *testing.T) {
	h := newHarness(t)
	h.host.Unload(0, 1)
	h.log.Put(encoded(t, "a", "1"))
	h.log.Put(encoded(t, "poison", "1"))
	h.host.Load(0, 2, h.log)
	if err := h.host.AwaitLoaded(t.Context(), 0); err == nil {
		t.Error("load succeeded despite an invalid record")
	}
	if _, err := h.host.Get(0); !errors.Is(err, kerr.NotCoordinator) {
		t.Error(err)
	}
}

// slowLog blocks reads until open is closed.
type slowLog struct {
	coordinator.Log
	open chan struct{}
}

func (l *slowLog) Batches(from int64) iter.Seq2[protocol.Batch, error] {
	<-l.open
	return l.Log.Batches(from)
}

// encoded returns a non-transactional batch of one record.
func encoded(t *testing.T, k, v string) protocol.Batch {
	t.Helper()
	spec := protocol.BatchSpec{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}
	batch, err := protocol.AppendBatch(nil, spec,
		[]protocol.Record{{Key: []byte(k), Value: []byte(v)}})
	if err != nil {
		t.Fatal(err)
	}
	return batch
}
