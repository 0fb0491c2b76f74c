package tiered

import (
	"math/rand/v2"
	"testing"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
)

func TestBackupPiecesStayFewAndComplete(t *testing.T) {
	const points = 5000
	rng := rand.New(rand.NewPCG(1, 2))
	var pieces []bucket.Piece
	var end, uploaded int64
	for range points { // an offset has one byte
		added := 1 + rng.Int64N(100)
		from := absorb(pieces, end, 0, added)
		end, uploaded = end+added, uploaded+end+added-from
		pieces = insert(pieces, cluster.RemoteLog{},
			bucket.Piece{Base: from, Next: end, Bytes: end - from})
		if covered(pieces, 0) != end || sizeOf(pieces, 0, end) != end || len(pieces) > 18 {
			t.Fatalf("%d pieces cover %d of %d", len(pieces), covered(pieces, 0), end)
		}
	}
	if uploaded > 13*end { // the binary logarithm of points
		t.Errorf("each byte was uploaded %d times", uploaded/end)
	}
}

// tier returns pieces of 10 offsets and 100 bytes, with the times 1000, 2000 and so on.
func tier(n int64) (pieces []bucket.Piece) {
	for i := range n {
		pieces = append(pieces, bucket.Piece{
			Base: 10 * i, Next: 10*i + 10, Last: 10*i + 9, LastEpoch: int32(i), Bytes: 100,
			IndexBytes: 1, MaxTime: 1000*i + 1000,
		})
	}
	return pieces
}

func TestRetentionCountsBothTiers(t *testing.T) {
	for _, c := range []struct{ bytes, ms, local, want int64 }{
		{-1, -1, 1000, 0},
		{400, -1, 199, 0},
		{400, -1, 200, 10},
		{0, -1, 0, 30}, // the last piece is not recorded
		{-1, 8000, 0, 10},
		{-1, 7999, 0, 20},
		{200, 9000, 0, 10},
	} {
		cfg := &config.Topic{CleanupDelete: true, RetentionBytes: c.bytes, RetentionMs: c.ms}
		if got := expire(tier(4), cluster.RemoteLog{End: 30}, c.local, cfg, 10_000); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestDivergenceNeverReachesTheTier(t *testing.T) {
	for epoch, want := range map[int32]int{4: 5, 3: 4, 2: 3, 0: 2, 9: 2} {
		epochAt := func(int64) int32 { return epoch }
		left := dropDiverged(tier(5), cluster.RemoteLog{End: 20}, epochAt)
		if len(left) != want {
			t.Errorf("a log of epoch %d keeps %d pieces", epoch, len(left))
		}
	}
}
