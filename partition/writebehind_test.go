package partition

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A failure must not be lost, because the fsync would not report it again.
func TestWhichLogsAreWrittenBackWhileTheyGrow(t *testing.T) {
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: -1},
		[]protocol.Record{{Value: make([]byte, 4<<20)}}) // the last 2 MiB are left
	must(t, err)
	for _, c := range []struct {
		successor, all, inRound, want bool
		err                           error
	}{
		{},
		{successor: true, inRound: true, want: true},
		{successor: true, want: true, err: syscall.EIO},
		{all: true, want: true},
		{all: true, want: true, err: syscall.EIO},
		{all: true, inRound: true},
	} {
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
		env := r.Partition.env
		r.SetSuccessor(c.successor)
		env.writeAllBehind.Store(c.all)
		env.flusher.rounds.Wait() // opening the directory starts one
		env.flusher.running.Store(c.inRound)
		mustCopy(t, f, b, 99)
		env.writeBehindPool.Wait()
		env.writeAllPool.Wait()
		if err := r.Partition.Err(); written.Load() != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: written back: %v, error %v", c, written.Load(), err)
		}
	}
}
