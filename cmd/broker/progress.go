package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"oncelog/internal/prose"
)

const (
	barWidth     = 40
	barInterval  = 200 * time.Millisecond
	lineInterval = 5 * time.Second
)

// progress reports on a long operation, with a bar on a terminal and periodic lines elsewhere. It
// prints nothing if the operation ends within the first interval.
type progress struct {
	w        io.Writer
	terminal bool
	label    string
	line     func(percent int) // reports progress if w is not a terminal

	mu    sync.Mutex
	drawn bool
	shown time.Time
}

func newProgress(w io.Writer, label string) *progress {
	p := &progress{w: w, terminal: prose.IsTerminal(w), label: label, shown: time.Now()}
	p.line = func(percent int) { fmt.Fprintf(p, "%s: %d%%\n", label, percent) }
	return p
}

func (p *progress) show(done, total int64) {
	if total <= 0 || !p.due() {
		return
	}
	percent := int(min(max(done, 0), total) * 100 / total)
	if !p.terminal {
		p.line(percent)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drawn = true
	fmt.Fprintf(prose.Unguard(p.w), "\r%s [%-*s] %3d%%",
		p.label, barWidth, strings.Repeat("#", percent*barWidth/100), percent)
}

// status is like show, for a line of text in place of the bar.
func (p *progress) status(text string) {
	if !p.due() {
		return
	}
	if !p.terminal {
		printLine(p, "%s: %s", p.label, text)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drawn = true
	fmt.Fprintf(prose.Unguard(p.w), "\r%s: %s\x1b[K", p.label, text)
}

func (p *progress) due() bool {
	interval := lineInterval
	if p.terminal {
		interval = barInterval
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.shown) < interval {
		return false
	}
	p.shown = time.Now()
	return true
}

// Write removes the bar and writes b.
func (p *progress) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearLocked()
	return p.w.Write(b)
}

// clear removes the bar, so that something else can be printed.
func (p *progress) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearLocked()
}

func (p *progress) clearLocked() {
	if p.drawn {
		fmt.Fprint(prose.Unguard(p.w), "\r\x1b[K")
		p.drawn = false
	}
}
