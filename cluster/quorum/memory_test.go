package quorum

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The member's lock is held while a sighting is noted, and its test of membership takes that lock.
func TestMemoryAsksForMembersWithoutItsLock(t *testing.T) {
	me := loadMemory(raft.NewInmemStore())
	me.now.Seen = map[int32]sighting{1: {Index: 1}, 2: {Index: 2}}
	me.forgetExcept(func(id int32) bool {
		if !me.mu.TryLock() {
			t.Fatal("the memory is locked")
		}
		me.mu.Unlock()
		return id == 1
	}, time.Now())
	if seen := me.get().Seen; len(seen) != 1 || seen[1].Index != 1 {
		t.Errorf("it remembers %v, want only node 1", seen)
	}
}
