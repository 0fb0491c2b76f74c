package recordline

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
)

var errSyntax = errors.New("invalid JSON")

func skipSpace(data []byte) []byte {
	for len(data) > 0 && (data[0] == ' ' || data[0] == '\t' || data[0] == '\r' || data[0] == '\n') {
		data = data[1:]
	}
	return data
}

// maxDepth is that of the deepest document that is written verbatim. It keeps lines readable by jq.
const maxDepth = 100

// maxReadDepth bounds the recursion for any input.
const maxReadDepth = 10_000

// cutValue splits data after its first value. The value is empty unless it is valid, and nested at
// most depth levels deep. It does not check the encoding.
func cutValue(data []byte, depth int) (value, rest []byte) {
	data = skipSpace(data)
	n := 0
	switch {
	case len(data) == 0:
	case data[0] == '"':
		n = stringLength(data)
	case data[0] != '{' && data[0] != '[':
		n = literalLength(data)
	case depth > 0:
		n, _ = walk(data, depth-1, nil)
	}
	return data[:n], skipSpace(data[n:])
}

func stringLength(data []byte) int {
	for i := 1; ; {
		i += plainPrefix(data[i:])
		switch {
		case i < len(data) && data[i] == '"':
			return i + 1
		case i+1 >= len(data) || data[i] != '\\':
			return 0
		case strings.IndexByte(`"\/bfnrt`, data[i+1]) >= 0:
			i += 2
		case data[i+1] == 'u' && i+6 <= len(data) &&
			len(bytes.TrimLeft(data[i+2:i+6], "0123456789abcdefABCDEF")) == 0:
			i += 6
		default:
			return 0
		}
	}
}

// literalLength returns the length of the number, boolean or null that data begins with, or 0.
func literalLength(data []byte) (n int) {
	for _, word := range []string{"true", "false", "null"} {
		if bytes.HasPrefix(data, []byte(word)) {
			return len(word)
		}
	}
	skip := func(a, b byte) bool {
		found := n < len(data) && (data[n] == a || data[n] == b)
		if found {
			n++
		}
		return found
	}
	digits := func() bool {
		start := n
		for n < len(data) && '0' <= data[n] && data[n] <= '9' {
			n++
		}
		return n > start
	}
	skip('-', '-')
	if !skip('0', '0') && !digits() || skip('.', '.') && !digits() {
		return 0
	}
	if skip('e', 'E') {
		skip('+', '-')
		if !digits() {
			return 0
		}
	}
	return n
}

// walk returns the length of the object or array that data begins with, or 0 and an error. If visit
// is not nil, it receives each value, with its quoted name or with nil.
func walk(data []byte, depth int, visit func(name, value []byte) error) (int, error) {
	closer := data[0] + 2
	rest := skipSpace(data[1:])
	for first := true; len(rest) > 0; first = false {
		if rest[0] == closer {
			return len(data) - len(rest) + 1, nil
		}
		if !first && rest[0] != ',' {
			break
		}
		if !first {
			rest = rest[1:]
		}
		var name, value []byte
		if closer == '}' {
			name, rest = cutValue(rest, 0)
			if len(name) == 0 || name[0] != '"' || len(rest) == 0 || rest[0] != ':' {
				break
			}
			rest = rest[1:]
		}
		value, rest = cutValue(rest, depth)
		if len(value) == 0 {
			break
		}
		if visit != nil {
			if err := visit(name, value); err != nil {
				return 0, err
			}
		}
	}
	return 0, errSyntax
}

// members calls visit for each member of an object, or with a nil name for each element of an
// array, until it fails.
func members(data []byte, visit func(name, value []byte) error) error {
	data = skipSpace(data)
	if len(data) == 0 || data[0] != '{' && data[0] != '[' {
		return errSyntax
	}
	n, err := walk(data, maxReadDepth, func(name, value []byte) (err error) {
		if name != nil {
			name, err = unquote(name)
		}
		if err != nil {
			return err
		}
		return visit(name, value)
	})
	if err == nil && len(skipSpace(data[n:])) > 0 {
		return errSyntax
	}
	return err
}

// unquote returns the text of a JSON string that cutValue has found. It may alias quoted.
func unquote(quoted []byte) ([]byte, error) {
	if inner := quoted[1 : len(quoted)-1]; plainPrefix(inner) == len(inner) {
		return inner, nil
	}
	var text string
	if err := json.Unmarshal(quoted, &text); err != nil {
		return nil, err
	}
	// encoding/json silently replaces half of a surrogate pair.
	data := []byte(text)
	replacement := []byte("\ufffd")
	if n := bytes.Count(data, replacement); n > 0 &&
		n > bytes.Count(quoted, replacement)+bytes.Count(bytes.ToLower(quoted), []byte(`\ufffd`)) {
		return nil, errors.New("a string has half of a surrogate pair")
	}
	return data, nil
}
