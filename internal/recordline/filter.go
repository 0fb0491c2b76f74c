package recordline

import (
	"bytes"
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// A Condition compares one field of a record with a constant.
type Condition struct {
	Field string // as it was written
	Part  string // key, value or header
	Seen  bool   // a record that was examined has had the field

	path     []string // within the part's JSON, or the name of the header
	operator string
	text     []byte
	number   *big.Float // nil unless text is a number
	pattern  *regexp.Regexp
}

var conditionSyntax = regexp.MustCompile(`(?s)^\s*([^=!<>~]*?)\s*(==|=|!=|<=|>=|<|>|!~|~)\s*(.*)$`)

// foreignSyntax matches what is left of an operator such as => or <>, and a second comparison. As
// a value, either would silently select the wrong records.
var foreignSyntax = regexp.MustCompile(`(?i)^[=<>~]|(\s(and|or)\s|&&|\|\|).*[=<>~]`)

// ParseCondition reads a condition such as status=paid, items.0.price>10, @key=7,
// @header.source!=web or @value~time.?out.
func ParseCondition(s string) (*Condition, error) {
	m := conditionSyntax.FindStringSubmatch(s)
	if m == nil || m[1] == "" {
		return nil, errors.New("expected a field, one of = != < <= > >= ~ !~, and a value, " +
			"such as status=paid")
	}
	c := &Condition{Field: m[1], Part: "value", operator: m[2], text: []byte(m[3])}
	c.path = strings.Split(strings.TrimPrefix(m[1], "."), ".")
	switch c.path[0] {
	case "@key", "@value":
		c.Part = c.path[0][1:]
		c.path = c.path[1:]
	case "@header":
		c.Part = "header"
		c.path = []string{strings.Join(c.path[1:], ".")}
		if c.path[0] == "" {
			return nil, errors.New("name the header, as in @header.source=web")
		}
	}
	if n := len(m[3]); n > 1 && (m[3][0] == '"' || m[3][0] == '\'') && m[3][n-1] == m[3][0] {
		c.text = c.text[1 : n-1]
	} else if !strings.HasSuffix(c.operator, "~") && foreignSyntax.Match(c.text) {
		return nil, errors.New("expected one comparison with = != < <= > >= ~ or !~; repeat the " +
			"flag for more, and put a value that has such signs in quotes")
	} else {
		c.number = parseNumber(c.text)
	}
	var err error
	if strings.HasSuffix(c.operator, "~") {
		c.pattern, err = regexp.Compile(string(c.text))
	}
	return c, err
}

var numberSyntax = regexp.MustCompile(`^-?(0|[1-9]\d{0,69})(\.\d{1,70})?([eE][-+]?\d{1,3})?$`)

// parseNumber returns nil unless text is a JSON number. Long ids keep all their digits.
func parseNumber(text []byte) *big.Float {
	if !numberSyntax.Match(text) {
		return nil
	}
	n, _, _ := big.ParseFloat(string(text), 10, 512, big.ToNearestEven)
	return n
}

// Match reports whether r has the field, and the comparison holds.
func (c *Condition) Match(r *Record) bool {
	text, found := c.field(r)
	if !found {
		return false
	}
	c.Seen = true
	if c.pattern != nil {
		return c.pattern.Match(text) == (c.operator == "~")
	}
	order := bytes.Compare(text, c.text)
	if c.number != nil && order != 0 {
		if n := parseNumber(text); n != nil {
			order = n.Cmp(c.number)
		} else {
			return c.operator == "!="
		}
	}
	switch {
	case order < 0:
		return c.operator[0] == '<' || c.operator == "!="
	case order > 0:
		return c.operator[0] == '>' || c.operator == "!="
	}
	return c.operator != "!=" && strings.HasSuffix(c.operator, "=")
}

// field returns the text of a string, and the JSON of anything else.
func (c *Condition) field(r *Record) (text []byte, found bool) {
	text = r.Value
	decoded := r.DecodedValue
	path := c.path
	switch c.Part {
	case "key":
		text = r.Key
		decoded = r.DecodedKey
	case "header":
		text = nil
		decoded = nil
		path = nil
		for _, h := range r.Headers {
			if h.Key == c.path[0] {
				text = h.Value // The last header with the name counts, as in Kafka's clients.
				found = true
			}
		}
		if !found {
			return nil, false
		}
	}
	if decoded != nil {
		text = decoded
	} else if text == nil {
		text = []byte("null")
	} else if len(path) == 0 {
		return text, true
	}
	for _, step := range path {
		text = child(text, step)
		if text == nil {
			return nil, false
		}
	}
	if quoted, _ := cutValue(text, 0); len(quoted) > 0 && quoted[0] == '"' {
		text, err := unquote(quoted)
		return text, err == nil
	}
	return text, true
}

// child returns a member or an element, or nil.
func child(data []byte, step string) (found []byte) {
	i := 0
	err := members(data, func(name, value []byte) error {
		if string(name) == step && name != nil || name == nil && strconv.Itoa(i) == step {
			found = value
		}
		i++
		return nil
	})
	if err != nil {
		return nil
	}
	return found
}
