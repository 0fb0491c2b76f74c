package schema

import "errors"

const (
	maxBudget = 32 << 20 // for one key or value
	nodeCost  = 32       // of each value in a tree
)

var (
	errExpands = errors.New("the decoded data is too large to show")
	errTooDeep = errors.New("the data is nested too deeply")
)

// A budget is the memory that a decoder may still use, roughly in bytes. It rejects oversized
// output long before the process limits would, so the process and its compiled schemas survive.
type budget int

func budgetFor(size int) budget { return budget(min(256<<10+256*size, maxBudget)) }

func (b *budget) spend(n int) error {
	*b -= budget(n)
	if *b < 0 {
		return errExpands
	}
	return nil
}
