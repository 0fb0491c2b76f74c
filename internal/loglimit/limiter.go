package loglimit

import (
	"cmp"
	"log/slog"
	"net/netip"
	"sync"
	"time"
)

// A Limiter decides which events to log. It is safe for concurrent use, and its zero value is ready
// to use. The limits must not change after the first use.
type Limiter struct {
	Window         time.Duration // 0 means ten minutes
	Lines          int           // in a window; 0 means 100
	LinesPerClient int           // so that one cannot crowd out the others; 0 means Lines

	mu         sync.Mutex // guards the fields below
	began      time.Time  // start of the window
	events     map[event]bool
	byClient   map[string]int
	suppressed int // since the last admitted event
}

type event struct {
	client string
	what   any
}

// Admit reports whether to log an event, and if so, how many were suppressed since the last logged
// event. what must be comparable.
func (l *Limiter) Admit(client string, what any) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) >= cmp.Or(l.Window, 10*time.Minute) {
		l.began = time.Now()
		l.events = map[event]bool{}
		l.byClient = map[string]int{}
	}
	e := event{client, what}
	lines := cmp.Or(l.Lines, 100)
	if l.events[e] || len(l.events) >= lines ||
		l.byClient[client] >= cmp.Or(l.LinesPerClient, lines) {
		l.suppressed++
		return 0, false
	}
	l.events[e] = true
	l.byClient[client]++
	suppressed = l.suppressed
	l.suppressed = 0
	return suppressed, true
}

// Level returns WARN for an event that is admitted, and DEBUG for any other.
func (l *Limiter) Level(client string, what any) slog.Level {
	if _, ok := l.Admit(client, what); ok {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

// Source identifies a client by its address. For IPv6 it uses the /64 prefix, which usually belongs
// to a single host.
func Source(host string) string {
	ip, _ := netip.ParseAddr(host)
	if prefix, err := ip.Unmap().Prefix(64); err == nil && prefix.IsValid() {
		return prefix.String()
	}
	return host
}
