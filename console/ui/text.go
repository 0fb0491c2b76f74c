package ui

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/internal/prose"
)

const (
	maxNameRunes  = 255 // a topic's name always fits
	longNameRunes = 26  // a longer name wraps if its table would be too wide
)

// visible replaces what a browser would hide, drop or obey with escapes as in Go: invalid UTF-8,
// control characters, and marks that reverse the text.
func visible(s string) string { return prose.Text(s, "") }

func shorten(s string, runes int) string {
	for i := range s {
		runes--
		if runes < 0 {
			return s[:i] + "…"
		}
	}
	return s
}

// Name shows a user's text on one line, shortened if it is very long.
func Name(s string) g.Node {
	if s == "" {
		return Muted("(empty)")
	}
	s = visible(shorten(s, maxNameRunes))
	return g.El("bdi", g.If(utf8.RuneCountInString(s) > longNameRunes, h.Class("long")), g.Text(s))
}

// Link shows a user's text as a link to a URL of the console.
func Link(url, name string) g.Node { return h.A(h.Href(url), Name(name)) }

// Pre shows a user's text of several lines, in full.
func Pre(text string) g.Node {
	// A parser drops the first line end of the element.
	return h.Pre(g.Text("\n" + prose.Text(strings.ReplaceAll(text, "\r\n", "\n"), "\n\t")))
}

// Command shows a text that is meant to be pasted elsewhere, with a button that copies it.
func Command(text string) g.Node {
	return h.Div(h.Class("command"), h.Code(g.Text(prose.Text(text, "\n"))),
		h.Button(h.Type("button"), h.Class("copy scripted"), g.Text("Copy")))
}

// Muted shows a text of less importance.
func Muted(text string) g.Node { return h.Span(h.Class("muted"), g.Text(text)) }

func unknown() g.Node { return Muted("–") }

// Number shows n with grouped digits, or a dash if it is negative.
func Number[N ~int | ~int16 | ~int32 | ~int64](n N) g.Node {
	if n < 0 {
		return unknown()
	}
	return g.Text(grouped(int64(n)))
}

// Count returns a number with its noun, such as "1 topic" or "1,200 topics".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return grouped(int64(n)) + " " + noun
}

func grouped(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Bytes shows a size in binary units, or a dash if it is negative.
func Bytes[N ~int | ~int32 | ~int64](n N) g.Node {
	if n < 0 {
		return unknown()
	}
	if n < 1024 {
		return g.Textf("%d\u00a0B", n)
	}
	size := float64(n) / 1024
	unit := 0
	for ; size >= 1023.95; unit++ {
		size /= 1024
	}
	return g.Textf("%.1f\u00a0%ciB", size, "KMGTPE"[unit])
}

// Duration shows d in its two largest units, or a dash if it is negative.
func Duration(d time.Duration) g.Node {
	if d < 0 {
		return unknown()
	}
	return g.Text(roughly(d))
}

func roughly(d time.Duration) string {
	const day = 24 * time.Hour
	two := func(large time.Duration, name string, small time.Duration, smallName string) string {
		if rest := d % large / small; rest > 0 {
			return fmt.Sprintf("%d\u00a0%s\u00a0%d\u00a0%s", d/large, name, rest, smallName)
		}
		return fmt.Sprintf("%d\u00a0%s", d/large, name)
	}
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d\u00a0ms", d/time.Millisecond)
	case d < time.Minute:
		return fmt.Sprintf("%d\u00a0s", d/time.Second)
	case d < time.Hour:
		return two(time.Minute, "min", time.Second, "s")
	case d < day:
		return two(time.Hour, "h", time.Minute, "min")
	}
	return two(day, "d", time.Hour, "h")
}

// InWords repeats a setting's large number of milliseconds or bytes in larger units, or is nil.
func InWords(name, value string) g.Node {
	n, err := strconv.ParseInt(value, 10, 64)
	isRetention := strings.HasPrefix(strings.TrimPrefix(name, "log."), "retention.")
	switch {
	case err != nil:
	case n == math.MaxInt64, n == -1 && isRetention:
		return g.Text("no limit")
	case strings.HasSuffix(name, ".ms") && n >= 1000 && n < math.MaxInt64/int64(time.Millisecond):
		return Duration(time.Duration(n) * time.Millisecond)
	case strings.HasSuffix(name, ".bytes") && n >= 1024:
		return Bytes(n)
	}
	return nil
}

// Time shows t in UTC, or a dash if it is zero.
func Time(t time.Time) g.Node {
	if t.IsZero() {
		return unknown()
	}
	return timeElement(t, t.UTC().Format("2006-01-02 15:04:05.000 UTC"))
}

// Ago shows how long before or after the request t is, or a dash if it is zero.
func (r *Request) Ago(t time.Time) g.Node {
	switch d := r.Now.Sub(t); {
	case t.IsZero():
		return unknown()
	case d.Abs() < time.Second:
		return timeElement(t, "just now")
	case d < 0:
		return timeElement(t, "in "+roughly(d.Abs()))
	default:
		return timeElement(t, roughly(d)+" ago")
	}
}

func timeElement(t time.Time, text string) g.Node {
	exact := t.UTC().Format("2006-01-02T15:04:05.000Z")
	return h.Time(h.DateTime(exact), h.Title(exact), g.Text(text))
}
