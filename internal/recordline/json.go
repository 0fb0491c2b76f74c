package recordline

import (
	"bytes"
	"encoding/json"
	"errors"
)

var errSyntax = errors.New("invalid JSON")

const space = " \t\r\n"

func skipSpace(data []byte) []byte {
	for len(data) > 0 && (data[0] == ' ' || data[0] == '\t' || data[0] == '\r' || data[0] == '\n') {
		data = data[1:]
	}
	return data
}

// cutValue splits data after its first value, which it does not validate. The value is empty if
// there is none, or it has no end.
func cutValue(data []byte) (value, rest []byte) {
	data = skipSpace(data)
	depth := 0
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '"':
			for i++; i < len(data); i += 2 {
				if i += plainPrefix(data[i:]); i == len(data) || data[i] != '\\' {
					break
				}
			}
			if i >= len(data) || data[i] != '"' {
				return nil, nil
			}
		case c == '{' || c == '[':
			depth++
			continue
		case depth > 0 && (c == '}' || c == ']'):
			depth--
		case depth == 0 && (c == ',' || c == '}' || c == ']' || c <= ' '):
			return data[:i], skipSpace(data[i:])
		default:
			continue
		}
		if depth == 0 {
			return data[:i+1], skipSpace(data[i+1:])
		}
	}
	return nil, nil
}

// members calls visit for each member of an object, or with a nil name for each element of an
// array, until it fails. It checks the syntax around the values, but not within them.
func members(data []byte, visit func(name, value []byte) error) (err error) {
	data = bytes.Trim(data, space)
	if len(data) < 2 || data[0] != '{' && data[0] != '[' || data[len(data)-1] != data[0]+2 {
		return errSyntax
	}
	rest := skipSpace(data[1:])
	for more := len(rest) > 1; more; {
		var name, value []byte
		if data[0] == '{' {
			name, rest = cutValue(rest)
			if len(name) == 0 || name[0] != '"' || len(rest) == 0 || rest[0] != ':' {
				return errSyntax
			} else if name, err = unquote(name); err != nil {
				return err
			}
			rest = rest[1:]
		}
		if value, rest = cutValue(rest); len(value) == 0 || len(rest) == 0 {
			return errSyntax
		} else if more = len(rest) > 1; more && rest[0] != ',' {
			return errSyntax
		} else if err := visit(name, value); err != nil {
			return err
		}
		rest = rest[1:]
	}
	return nil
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
	data, replacement := []byte(text), []byte("\ufffd")
	if n := bytes.Count(data, replacement); n > 0 &&
		n > bytes.Count(quoted, replacement)+bytes.Count(bytes.ToLower(quoted), []byte(`\ufffd`)) {
		return nil, errors.New("a string has half of a surrogate pair")
	}
	return data, nil
}
