package handler

import "github.com/twmb/franz-go/pkg/kerr"

// ErrResponseTooLarge is the error for results that exceed the network.ResponseBudget.
var ErrResponseTooLarge = WithMessage(kerr.InvalidRequest,
	"The request repeats too many large resources.")

// SizeOf returns the length of a nullable string.
func SizeOf(s *string) int {
	if s == nil {
		return 0
	}
	return len(*s)
}
