//lint:file-ignore ST1005 Clients see these messages, which match Kafka's.

package protocol

import (
	"errors"
	"fmt"
	"unicode/utf16"
)

// MaxTopicNameLen is the maximum length of a topic name, in characters.
const MaxTopicNameLen = 249

// CheckTopicName validates a topic name. Its error messages match Kafka's.
func CheckTopicName(name string) error {
	const invalid = "Topic name is invalid: "
	switch {
	case name == "":
		return errors.New(invalid + "the empty string is not allowed")
	case name == "." || name == "..":
		return errors.New(invalid + "'" + name + "' is not allowed")
	case utf16Len(name) > MaxTopicNameLen:
		return fmt.Errorf(invalid+"the length of '%s' is longer than the max allowed length %d",
			name, MaxTopicNameLen)
	}
	for i := range len(name) {
		if !legalTopicByte(name[i]) {
			return fmt.Errorf(invalid+"'%s' contains one or more characters other than "+
				"ASCII alphanumerics, '.', '_' and '-'", name)
		}
	}
	return nil
}

func legalTopicByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' ||
		c == '.' || c == '_' || c == '-'
}

// utf16Len returns the length of s in UTF-16 code units, like Java's String.length.
func utf16Len(s string) int {
	n := 0
	for _, r := range s {
		n += utf16.RuneLen(r)
	}
	return n
}
