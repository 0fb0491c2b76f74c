package partition

import (
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A sync that is running while its partition is deleted and recreated does not touch the new files.
func TestSyncWritesNothingIntoASuccessor(t *testing.T) {
	var began atomic.Bool
	var meanwhile func()
	fsys := vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate &&
			strings.Contains(filepath.Base(op.Name), logdir.LeaderEpochsFile) &&
			meanwhile != nil && !began.Swap(true) {
			meanwhile()
		}
		return nil
	})
	n := open(t, fsys, topicConfig(t))
	old := n.lead()
	mustLead(t, old, 7)
	if _, err := produce(t, old, spec{n: 3}); err != nil {
		t.Fatal(err)
	}
	recreated := make(chan *Partition, 1)
	meanwhile = func() {
		go func() {
			if err := n.Delete("t", 0); err != nil {
				t.Error(err)
			}
			p, err := n.Create("t", protocol.UUID{2}, 0, n.topic, n.now)
			if err == nil {
				err = p.Lead(0, []int32{1}, []int32{1})
			}
			if err == nil {
				_, err = produce(t, p, spec{n: 9})
			}
			if err == nil {
				err = p.Sync()
			}
			if err != nil {
				t.Error(err)
			}
			recreated <- p
		}()
		for len(recreated) == 0 && !waitsForMutex("(*LogDir).Delete") {
			runtime.Gosched()
		}
	}
	_ = old.Sync()
	p := <-recreated
	got, err := logdir.ReadLeaderEpochs(fsys, p.dir)
	if err != nil || len(got) != 1 || got[0] != (logdir.EpochStart{Epoch: 0, Start: 0}) {
		t.Errorf("the new partition's leader epochs are %v, %v", got, err)
	}
}

// waitsForMutex reports whether a goroutine is blocked on a mutex during a call of the function.
// synctest.Wait cannot detect that.
func waitsForMutex(function string) bool {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // a Builder does not fail
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, function) {
			return true
		}
	}
	return false
}
