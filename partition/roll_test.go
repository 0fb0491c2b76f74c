package partition

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"oncelog/internal/vfs"
)

// Recovery accepts gaps in a compacted log, so a power failure must not leave one.
func TestPowerFailureLeavesAPrefixOfACompactedLog(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), compactedTopic(t, 300, "min.cleanable.dirty.ratio", "1"))
	r.env.syncPool.Close() // no background sync follows a roll
	f := follow(t, r.Partition, 1)
	for offset := int64(0); offset < 24; offset += 2 {
		mustCopy(t, f, batchesAt(t, 1, offset), 0)
	}
	for seed := range uint64(20) {
		got := openReplica(t, r.disk.CrashClone(rand.New(rand.NewPCG(seed, 1))), r.node.topic)
		if !bytes.HasPrefix(logBytes(t, r.Partition, 0), logBytes(t, got.Partition, 0)) {
			t.Fatalf("seed %d: records are missing below offset %d", seed, got.Offsets().End)
		}
	}
}
