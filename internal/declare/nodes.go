package declare

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"oncelog/internal/spelling"
)

const (
	nullTag = "!!null"

	maxTextBytes  = 1<<15 - 1 // the limit of the protocol's strings
	maxMergeDepth = 16
	// spareWork is what aliases may add to the work that the size of a file explains.
	spareWork = 1 << 20
)

var (
	syntaxError   = regexp.MustCompile(`(?s)^yaml: (?:line (\d+): )?(.*)`)
	unknownAnchor = regexp.MustCompile(`^unknown anchor '(.*)' referenced`)
	endMarker     = regexp.MustCompile(`(?m)^\.\.\.([ \t]|$)`)
	lineEnds      = strings.NewReplacer("\r\n", "\n", "\r", "\n")

	// grammarError matches the errors for which the parser counts lines from 0, and names the
	// beginning of the enclosing map or list.
	grammarError = regexp.MustCompile(`^did not find expected (key|node|<doc|',' or|'-' ind)`)
)

// parse returns the only document of a text, and reports whether its end is visible.
func parse(text string) (root *yaml.Node, whole bool, err error) {
	if json.Valid([]byte(text)) {
		return readJSON(text), true, nil
	}
	text = lineEnds.Replace(text)
	documents := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		err := documents.Decode(&document)
		switch {
		case errors.Is(err, io.EOF) && root == nil:
			return nil, false, problemf(0, "the file is empty: it needs one of %s",
				strings.Join(sections, ", "))
		case errors.Is(err, io.EOF):
			return root, root.Style&yaml.FlowStyle != 0 || hasEndMarker(text, root), nil
		case err != nil:
			return nil, false, explainSyntax(err, text)
		case isNull(document.Content[0]):
		case root != nil:
			return nil, false, problemf(document.Line,
				"a second document begins here: merge it into the first")
		default:
			root = document.Content[0]
		}
	}
}

// hasEndMarker reports whether a line "..." follows the beginning of a document.
func hasEndMarker(text string, root *yaml.Node) bool {
	lines := strings.SplitAfterN(text, "\n", root.Line)
	return endMarker.MatchString(lines[len(lines)-1])
}

// explainSyntax adds advice to an error of the parser, and a line where the parser has none.
func explainSyntax(err error, text string) error {
	parts := syntaxError.FindStringSubmatch(err.Error())
	if parts == nil {
		return Problem{Err: err}
	}
	line, _ := strconv.Atoi(parts[1]) // The parser leaves out the first line.
	reason := parts[2]
	advice := "check the indentation, and quote a text that has * : # or brackets"
	at := -1
	switch anchor := unknownAnchor.FindStringSubmatch(reason); {
	case anchor != nil:
		at = strings.Index(text, "*"+anchor[1])
		advice = "quote a name that begins with *"
	case strings.Contains(reason, "control characters"):
		at = strings.IndexFunc(text, func(r rune) bool {
			return r < ' ' && !strings.ContainsRune("\t\r\n", r) || r >= 0x7f && r < 0xa0
		})
		advice = "remove them"
	case strings.HasPrefix(text, "```"):
		advice = "remove the lines with ```"
	case strings.Contains(text, ":\u00a0"):
		at = strings.Index(text, ":\u00a0")
		advice = "replace the no-break space after the colon with a space"
	case strings.Contains(reason, "cannot start any token"), strings.Contains(reason, "tab char"):
		advice = "indent with spaces, and quote a text that begins with @ or %"
	case strings.Contains(reason, "<document start>"):
		advice = `if a line "..." comes before it, move that to the end of the file`
	}
	if at >= 0 {
		line = 1 + strings.Count(text[:at], "\n")
	}
	place := "this"
	if grammarError.MatchString(reason) {
		line = min(line+1, 1+strings.Count(strings.TrimSpace(text), "\n"))
		place = "this or a later line"
	}
	return problemf(max(line, 1), "%s is not YAML (%.200s): %s", place, reason, advice)
}

// A decoder walks the nodes of one file. After its first error, every node appears to be null.
type decoder struct {
	err  error
	work int // what is left; it bounds the expansion of aliases
}

func (d *decoder) failf(line int, format string, args ...any) {
	if d.err == nil {
		d.err = problemf(line, format, args...)
	}
}

func (d *decoder) spend(line, work int) {
	d.work -= work
	if d.work < 0 {
		d.failf(line, "aliases or rules expand to too many entries: write them out")
	}
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == nullTag }

// resolve follows an alias. It returns nil for a node that is absent or null.
func (d *decoder) resolve(n *yaml.Node) *yaml.Node {
	if n == nil {
		return nil
	}
	target := cmp.Or(n.Alias, n)
	d.spend(n.Line, 1+len(target.Value)/16)
	if target.Style&yaml.TaggedStyle != 0 && !strings.HasPrefix(target.Tag, "!!") {
		d.failf(n.Line, "tags are not supported: quote a text that begins with !")
	}
	if d.err != nil || isNull(target) {
		return nil
	}
	return target
}

// text returns a scalar as it is written, or "" for null. what names the node in errors.
func (d *decoder) text(n *yaml.Node, what string) string {
	n = d.resolve(n)
	if n == nil {
		return ""
	}
	text := n.Value
	if n.Kind != yaml.ScalarNode {
		d.failf(n.Line, "%s takes one value, not a list or a map", what)
	}
	if n.Tag == "!!binary" {
		data, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			d.failf(n.Line, "%s is marked !!binary, so write it in base64", what)
		}
		text = string(data)
	}
	if len(text) > maxTextBytes {
		d.failf(n.Line, "%s is too long: the limit is 32,767 bytes", what)
	}
	return text
}

// texts is like text, and also takes a list.
func (d *decoder) texts(n *yaml.Node, what string) (texts []string) {
	n = d.resolve(n)
	if n == nil {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		return []string{d.text(n, what)}
	}
	for _, item := range n.Content {
		if d.resolve(item) == nil {
			d.failf(item.Line, "an entry of %s is empty: remove it, or quote it", what)
		}
		texts = append(texts, d.text(item, "an entry of "+what))
	}
	return texts
}

// items returns the entries of a list, without those that are null.
func (d *decoder) items(n *yaml.Node, what string) (items []*yaml.Node) {
	n = d.resolve(n)
	if n == nil || n.Kind == yaml.MappingNode && len(n.Content) == 0 {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		d.failf(n.Line, `%s must be a list: begin each entry with "- "`, what)
		return nil
	}
	for _, item := range n.Content {
		if d.resolve(item) != nil {
			items = append(items, item)
		}
	}
	return items
}

type entry struct {
	key   string
	line  int
	value *yaml.Node
}

// entries returns those of a map in the order of the file, and then those that "<<" merges.
func (d *decoder) entries(n *yaml.Node, what string) []entry { return d.merge(n, what, 0) }

func (d *decoder) merge(n *yaml.Node, what string, depth int) (entries []entry) {
	n = d.resolve(n)
	switch {
	case n == nil, n.Kind == yaml.SequenceNode && len(n.Content) == 0:
		return nil
	case n.Kind != yaml.MappingNode:
		d.failf(n.Line, `%s must be a map: write each entry as "NAME: VALUE"`, what)
		return nil
	case depth > maxMergeDepth:
		d.failf(n.Line, `"<<" is nested too deeply: write the entries out`)
		return nil
	}
	lines := map[string]int{}
	var sources []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		e := entry{pair[0].Value, pair[0].Line, pair[1]}
		if !isNull(pair[0]) {
			e.key = d.text(pair[0], "a key of "+what)
		}
		d.spend(e.line, 1)
		if first, twice := lines[e.key]; twice {
			d.failf(e.line, "%.100q is also on line %d: keep one of them", e.key, first)
		}
		lines[e.key] = e.line
		switch {
		case pair[0].Tag != "!!merge":
			entries = append(entries, e)
		case e.value.Kind == yaml.SequenceNode:
			sources = e.value.Content
		default:
			sources = pair[1:]
		}
	}
	for _, source := range sources {
		for _, e := range d.merge(source, what, depth+1) {
			if _, overridden := lines[e.key]; !overridden {
				lines[e.key] = e.line
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// fields returns the values of a map that may have only some keys.
func (d *decoder) fields(n *yaml.Node, what string, keys ...string) map[string]*yaml.Node {
	return d.known(d.entries(n, what), what, keys)
}

// narrowing has the keys that limit a right or a quota. A template with an unset variable leaves
// one empty.
var narrowing = []string{
	"from", "host", "principal", "exact", "group", "transactionalId", "user", "clientId",
}

func (d *decoder) known(entries []entry, what string, keys []string) map[string]*yaml.Node {
	fields := map[string]*yaml.Node{}
	for _, e := range entries {
		if d.err == nil && !slices.Contains(keys, e.key) {
			d.failf(e.line, "%s has no key %.100q%s", what, e.key,
				cmp.Or(spelling.Hint(e.key, keys), ": use "+strings.Join(keys, ", ")))
		}
		value := d.resolve(e.value)
		isEmpty := value == nil || value.Kind == yaml.ScalarNode && value.Value == ""
		if d.err == nil && isEmpty && slices.Contains(narrowing, e.key) {
			d.failf(e.line, "%s is empty, which would widen the rule: give it a value, or "+
				"remove it", e.key)
		}
		if value != nil {
			fields[e.key] = e.value
		}
	}
	return fields
}
