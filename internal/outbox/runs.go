package outbox

import "slices"

// maxRuns bounds the size of a receipt.
const maxRuns = 16

// A Run is a range of numbers that one relay has given to rows. If both the database and the
// brokers go back in time, the numbers are used again, but in another run.
type Run struct {
	Name  int64 `json:"name"`  // when it began, in microseconds since 1970
	After int64 `json:"after"` // the number before its first row
}

// Runs are the last runs of a history, in their order. Each ends where the next begins.
type Runs []Run

// Begin returns the runs with a further one.
func (runs Runs) Begin(next Run) Runs {
	return append(slices.Clip(runs[max(len(runs)+1-maxRuns, 0):]), next)
}

// end returns the last number of the i-th run, in a history whose last number is sent.
func (runs Runs) end(i int, sent int64) int64 {
	if i+1 < len(runs) {
		return min(runs[i+1].After, sent)
	}
	return sent
}

// IsBeyond reports whether a receipt has dropped the runs that would show whether it continues a
// count.
func IsBeyond(r Receipt, c Count) bool {
	return len(r.Runs) == maxRuns && len(c.Runs) > 0 && c.Sent > 0 && r.Runs[0].After >= c.Sent &&
		!slices.Contains(c.Runs, r.Runs[0])
}

// Shared returns the number up to which a receipt and a count mean the same rows. Histories whose
// known runs do not overlap cannot be compared, and count as one.
func Shared(r Receipt, c Count) int64 {
	for i, run := range slices.Backward(r.Runs) {
		if j := slices.Index(c.Runs, run); j >= 0 {
			return min(r.Runs.end(i, r.Sent), c.Runs.end(j, c.Sent))
		}
	}
	both := min(r.Sent, c.Sent)
	if len(r.Runs) > 0 && len(c.Runs) > 0 && max(r.Runs[0].After, c.Runs[0].After) < both {
		return 0
	}
	return both
}
