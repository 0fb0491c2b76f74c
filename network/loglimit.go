package network

import (
	"cmp"
	"log/slog"
	"sync"
	"time"
)

const (
	logWindow     = 10 * time.Minute
	logWindowKeys = 100 // distinct warnings per window
)

// LogLimiter keeps clients that retry from filling the log. The zero value is ready to use.
type LogLimiter struct {
	window time.Duration // 0 means logWindow

	mu    sync.Mutex
	began time.Time       // start of the window
	seen  map[string]bool // keys logged in the window
}

// Level returns WARN for the first use of key in a window, and DEBUG afterwards.
func (l *LogLimiter) Level(key string) slog.Level {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen == nil || time.Since(l.began) >= cmp.Or(l.window, logWindow) {
		l.began, l.seen = time.Now(), map[string]bool{}
	}
	if l.seen[key] || len(l.seen) >= logWindowKeys {
		return slog.LevelDebug
	}
	l.seen[key] = true
	return slog.LevelWarn
}
