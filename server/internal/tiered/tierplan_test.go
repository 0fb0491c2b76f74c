package tiered

import (
	"testing"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
)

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
		got := expire(tier(4), cluster.RemoteLog{End: 30}, 300+c.local, cfg, 10_000)
		if got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
