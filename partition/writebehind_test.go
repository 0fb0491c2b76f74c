package partition

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// Only a successor is written back before it has caught up. A failure there must not be lost,
// because the fsync would not report it again.
func TestSuccessorIsWrittenBackWhileItCopies(t *testing.T) {
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: -1},
		[]protocol.Record{{Value: make([]byte, writeBehindBytes)}})
	must(t, err)
	for _, c := range []struct {
		successor bool
		err       error
	}{{false, nil}, {true, nil}, {true, syscall.EIO}} {
		var written atomic.Bool
		r := openReplica(t, vfs.NewMem(), topicConfig(t))
		r.faults.set(func(op vfs.Op) error {
			if op.Kind != vfs.OpWriteOut {
				return nil
			}
			written.Store(true)
			return c.err
		})
		f := follow(t, r.Partition, 1)
		r.SetSuccessor(c.successor)
		mustCopy(t, f, b, 99)
		r.Partition.env.writeBehindPool.Wait()
		if err := r.Partition.Err(); written.Load() != c.successor || !errors.Is(err, c.err) {
			t.Errorf("%+v: written back: %v, error %v", c, written.Load(), err)
		}
	}
}
