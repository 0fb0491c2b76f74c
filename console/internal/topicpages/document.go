package topicpages

import (
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/schema"
)

// JSON is colored and folded as text, and never parsed into values. So numbers keep their digits,
// members keep their order and their duplicates, and text that is cut needs no repair.
const (
	maxTreeLines = 3000 // the rest of a document is plain text
	maxTreeDepth = 16   // deeper levels do not fold
	unfoldLines  = 60   // a document of up to this many lines starts unfolded
	previewBytes = 60
)

// paint shows text with the matches of a search marked, and in colors if it is JSON.
func paint(s schema.Shown, sought needle) g.Node {
	p := painter{s.Text, sought.find(s.Text, maxMarks)}
	if s.Structured() {
		return p.colored()
	}
	return p.plain(span{0, len(s.Text)})
}

type painter struct {
	text  string
	marks []span
}

func (p painter) plain(s span) (nodes g.Group) {
	for _, mark := range p.marks {
		if start, end := max(mark.start, s.start), min(mark.end, s.end); start < end {
			nodes = append(nodes, g.Text(p.text[s.start:start]), h.Mark(g.Text(p.text[start:end])))
			s.start = end
		}
	}
	return append(nodes, g.Text(p.text[s.start:s.end]))
}

func (p painter) colored() (nodes g.Group) {
	for at := 0; at < len(p.text); {
		class, size := token(p.text[at:])
		var node g.Node = p.plain(span{at, at + size})
		if class != "" {
			node = h.Span(h.Class(class), node)
		}
		nodes = append(nodes, node)
		at += size
	}
	return nodes
}

// token returns the class and the size, at least 1, of the token at the start of some JSON.
func token(text string) (class string, size int) {
	separates := func(c byte) bool { return isSpace(c) || isPunctuation(c) }
	if text[0] == '"' {
		for size = 1; size < len(text) && text[size] != '"'; size++ {
			if text[size] == '\\' {
				size++
			}
		}
		size = min(size+1, len(text))
		if strings.HasPrefix(strings.TrimLeft(text[size:], " \t\r\n"), ":") {
			return "json-key", size
		}
		return "json-string", size
	}
	for size < len(text) && text[size] != '"' && separates(text[size]) == separates(text[0]) {
		size++
	}
	switch c := text[0]; {
	case separates(c):
		return "", size
	case c == '-' || '0' <= c && c <= '9':
		return "json-number", size
	}
	return "json-literal", size
}

// document shows a whole key or value. The text of its first element is what Copy takes.
func document(s schema.Shown, sought needle) g.Node {
	tool := func(class, label string) g.Node {
		return h.Button(h.Type("button"), h.Class(class), g.Text(label))
	}
	frame := func(content g.Node, tools ...g.Node) g.Node {
		return h.Div(h.Class("document"), content, h.Div(h.Class("actions scripted"),
			g.Group(tools), g.If(!s.Cut, tool("copy", "Copy"))))
	}
	if !s.Structured() {
		// A parser drops the first line end of the element.
		return frame(h.Pre(g.Text("\n"), paint(s, sought)))
	}
	text := s.Indented()
	t := tree{rest: text, sought: sought, small: strings.Count(text, "\n") < unfoldLines}
	nodes, _, _ := t.members(0, false)
	if t.rest != "" {
		var compact strings.Builder
		for line := range strings.Lines(t.rest) {
			compact.WriteString(strings.Trim(line, " \n"))
		}
		nodes = append(nodes, h.Div(h.Class("rest"), h.TabIndex("0"),
			h.Data("note", "The rest, after "+ui.Count(maxTreeLines, "line")+":"),
			paint(schema.Shown{Text: compact.String()}, sought)))
	}
	return frame(h.Div(h.Class("tree"), nodes), g.If(t.folds > 1,
		g.Group{tool("unfold-all", "Unfold all"), tool("fold-all", "Fold all")}))
}

// A tree turns the lines of indented JSON into nested details elements.
type tree struct {
	rest   string // the lines that are not shown yet
	sought needle
	small  bool
	lines  int
	folds  int
	closed int // the level that the last line closed, or 0
}

// members shows the lines up to and including the one that closes the current level. It also
// returns the number of members, and whether one has a match.
func (t *tree) members(depth int, inObject bool) (nodes g.Group, count int, marked bool) {
	for unfoldable := 0; t.rest != "" && t.lines < maxTreeLines; {
		t.lines++
		t.closed = 0
		var line string
		line, t.rest, _ = strings.Cut(t.rest, "\n")
		text := strings.TrimLeft(line, " ")
		p := painter{text, t.sought.find(text, maxMarks)}
		marked = marked || p.marks != nil
		// The spaces and line ends around the code are not displayed, but are copied.
		content := g.Group{g.Text(line[:len(line)-len(text)]), h.Code(p.colored()), g.Text("\n")}
		closes := strings.HasPrefix(text, "}") || strings.HasPrefix(text, "]")
		isObject := strings.HasSuffix(text, "{")
		opens := t.rest != "" && (isObject || strings.HasSuffix(text, "["))
		if !closes && unfoldable == 0 {
			count++
		}
		switch {
		case closes && unfoldable == 0 && depth > 0:
			t.closed = depth
			return append(nodes, h.Div(h.Class("closing"), content)), count, marked
		case !opens || depth == maxTreeDepth:
			nodes = append(nodes, h.Div(content))
			if opens {
				unfoldable++
			} else if closes && unfoldable > 0 {
				unfoldable--
			}
			continue
		}
		t.folds++
		first, _, _ := strings.Cut(t.rest, "\n")
		inner, n, innerMarked := t.members(depth+1, isObject)
		folded := "… ] " + ui.Count(n, "item")
		if isObject {
			folded = "… } " + ui.Count(n, "field")
		}
		first = strings.TrimSpace(first)
		if !inObject && len(first) <= previewBytes &&
			strings.HasSuffix(first, ",") {
			folded = first + " " + folded // the items of an array have no names to tell them apart
		}
		if t.closed != depth+1 {
			folded = "…" // the end is cut off, so the number is unknown
		}
		open := depth == 0 || depth == 1 && inObject || t.small || innerMarked
		nodes = append(nodes, h.Details(g.If(open, g.Attr("open")),
			h.Summary(h.Data("folded", folded), content), inner))
		marked = marked || innerMarked
	}
	return nodes, count, marked
}
