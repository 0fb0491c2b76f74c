package config

import "strings"

// ClientProperties parses the text of a client's file in Java's .properties syntax.
func ClientProperties(text string) (map[string]string, error) {
	return parseProperties(strings.TrimPrefix(text, "\ufeff"))
}
