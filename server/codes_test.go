package server

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A codeName is an error code that prints as its name. Success prints as 0.
type codeName int16

func (c codeName) String() string {
	if c == 0 {
		return "0"
	}
	if e := kerr.TypedErrorForCode(int16(c)); e.Code == int16(c) {
		return e.Message
	}
	return "UNDEFINED"
}

// codeNames returns the names of the codes, separated by spaces.
func codeNames(codes ...int16) string {
	var names []string
	for _, code := range codes {
		names = append(names, codeName(code).String())
	}
	return strings.Join(names, " ")
}
