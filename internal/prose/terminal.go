package prose

import (
	"io"
	"os"
	"sync"
	"unicode/utf8"

	"golang.org/x/term"
)

// A Terminal passes all output through [Text], so that nothing a client has sent can control the
// terminal. It keeps line ends and tabs, so a name also needs [Visible]. It is safe for concurrent
// use.
type Terminal struct {
	File *os.File // for the program's own control sequences

	mu      sync.Mutex
	partial []byte // the start of a character that the last write has split
}

// Guard returns a [*Terminal] if w is a terminal, and otherwise w.
func Guard(w io.Writer) io.Writer {
	if f, ok := w.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return &Terminal{File: f}
	}
	return w
}

// IsTerminal reports whether w is a terminal, guarded or not.
func IsTerminal(w io.Writer) bool {
	_, ok := Guard(w).(*Terminal)
	return ok
}

// Unguard is the inverse of Guard.
func Unguard(w io.Writer) io.Writer {
	if t, ok := w.(*Terminal); ok {
		return t.File
	}
	return w
}

func (t *Terminal) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := append(t.partial, b...)
	end := len(text)
	for i := max(end-utf8.UTFMax+1, 0); i < end; i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
		}
	}
	t.partial = text[end:]
	if _, err := t.File.WriteString(Text(string(text[:end]), "\n\t")); err != nil {
		return 0, err
	}
	return len(b), nil
}
