package testbroker

import (
	"strings"
	"sync"
)

const maxLogLines = 1000

// A logBuffer keeps the last lines of the broker's log.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
	muted bool
}

func (l *logBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.muted {
		l.lines = append(l.lines[max(len(l.lines)+1-maxLogLines, 0):], string(line))
	}
	return len(line), nil
}

func (l *logBuffer) mute(muted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.muted = muted
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines, "")
}
