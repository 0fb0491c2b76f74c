package testenv

import (
	"log/slog"
	"strings"
	"sync"
)

// A LogBuffer collects log output. The zero value is empty. It is safe for concurrent use.
type LogBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Logger returns a logger that writes records of the given level and above to b, as text.
func (b *LogBuffer) Logger(level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: level}))
}

func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Count returns how often text occurs in the log.
func (b *LogBuffer) Count(text string) int { return strings.Count(b.String(), text) }

// Take returns the lines that contain text, and empties the buffer.
func (b *LogBuffer) Take(text string) (found []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for line := range strings.Lines(b.text.String()) {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	b.text.Reset()
	return found
}
