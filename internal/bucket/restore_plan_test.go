package bucket

import (
	"testing"
	"time"
)

func TestOldBackupNeedsALongerRetentionOfOffsets(t *testing.T) {
	const day = 24 * 60
	for days, want := range map[time.Duration]int64{0: 7 * day, 3: 7 * day, 30: 37 * day} {
		if got := offsetsRetentionAfter(7*day, days*24*time.Hour); got != want {
			t.Errorf("after %d days: got %d minutes, want %d", days, got, want)
		}
	}
}
