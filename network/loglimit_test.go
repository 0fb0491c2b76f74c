package network

import (
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedMessagesWarnOncePerWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			logWindow     = 10 * time.Minute
			logWindowKeys = 100
		)
		var l LogLimiter
		for _, keys := range []int{1, 3, 5 * logWindowKeys} {
			warnings := 0
			for i := range 1000 {
				if l.Level(strconv.Itoa(i%keys)) == slog.LevelWarn {
					warnings++
				}
			}
			if warnings != min(keys, logWindowKeys) {
				t.Errorf("%d keys: %d warnings", keys, warnings)
			}
			time.Sleep(logWindow)
		}
	})
}
