package server

import (
	"log/slog"
	"sync"
	"time"
)

const (
	logWindow     = 10 * time.Minute
	logWindowKeys = 100 // different complaints in a window
)

// logLimiter keeps clients that retry from filling the log. The zero value is ready to use.
type logLimiter struct {
	mu    sync.Mutex
	began time.Time       // of the window
	seen  map[string]bool // in the window
}

// level returns the level for a complaint: WARN the first time in a window, else DEBUG.
func (l *logLimiter) level(key string) slog.Level {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen == nil || time.Since(l.began) >= logWindow {
		l.began, l.seen = time.Now(), map[string]bool{}
	}
	if l.seen[key] || len(l.seen) >= logWindowKeys {
		return slog.LevelDebug
	}
	l.seen[key] = true
	return slog.LevelWarn
}
