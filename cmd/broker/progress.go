package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	barWidth  = 40
	barEvery  = 200 * time.Millisecond
	lineEvery = 5 * time.Second
)

// progress shows how far a long operation is: a bar on the last line of a terminal, elsewhere a line
// now and then. An operation that ends within the first interval shows nothing.
type progress struct {
	w        io.Writer
	terminal bool
	label    string
	line     func(percent int) // reports where there is no terminal

	mu    sync.Mutex
	drawn bool
	shown time.Time
}

func newProgress(w io.Writer, label string) *progress {
	p := &progress{w: w, terminal: isTerminal(w), label: label, shown: time.Now()}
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
	fmt.Fprintf(p.w, "\r%s [%-*s] %3d%%", p.label, barWidth, strings.Repeat("#", percent*barWidth/100), percent)
}

func (p *progress) due() bool {
	every := lineEvery
	if p.terminal {
		every = barEvery
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.shown) < every {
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
		fmt.Fprint(p.w, "\r\x1b[K")
		p.drawn = false
	}
}
