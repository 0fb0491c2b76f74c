package config

import (
	"regexp"
	"strings"
)

// freeText matches the client properties whose values may contain quotes and comment markers.
var freeText = regexp.MustCompile(`\.(id|password|secret|username|key|pem|config)$`)

// ReadClientFile reads a client's properties as leniently as a broker's. A name or a password keeps
// its quotes, as in Java, unless the file also quotes a value that cannot have any.
func ReadClientFile(name string) (map[string]string, error) {
	written, err := readProperties(name)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	quoting := false
	for key, value := range written {
		key = strings.TrimFunc(key, invisible)
		if _, exact := written[strings.ToLower(key)]; !exact {
			key = strings.ToLower(key)
		}
		if trimmed := strings.TrimSpace(value); key == "sasl.jaas.config" && len(trimmed) > 1 &&
			strings.ContainsAny(trimmed[:1], `"'`) && trimmed[0] == trimmed[len(trimmed)-1] {
			value = trimmed[1 : len(trimmed)-1]
			quoting = true // The value has quotes within.
		} else if !freeText.MatchString(key) {
			var quoted bool
			value, quoted = unquote(stripComment(value))
			quoting = quoting || quoted
		}
		values[key] = value
	}
	for key, value := range values {
		if quoting && freeText.MatchString(key) {
			values[key], _ = unquote(value)
		}
	}
	return values, nil
}
