package inspect

import (
	"cmp"
	"fmt"
	"io"
	"slices"
)

// inconsistencies collects the problems that Dump prints after the last file.
type inconsistencies struct {
	index      pairsByFile // index entries that differ from their batch's offset
	mismatch   pairsByFile // time index entries that differ from their batch's timestamp
	outOfOrder pairsByFile // time index entries that do not ascend
	notFound   pairsByFile // time index entries that match no batch
	gaps       pairsByFile // records whose offset does not follow the previous one
}

// pairsByFile collects pairs of numbers per file and remembers the insertion order of the files.
type pairsByFile struct {
	files []string
	pairs map[string][][2]int64
}

func (f *pairsByFile) add(file string, a, b int64) {
	if f.pairs == nil {
		f.pairs = map[string][][2]int64{}
	}
	if f.pairs[file] == nil {
		f.files = append(f.files, file)
	}
	f.pairs[file] = append(f.pairs[file], [2]int64{a, b})
}

// ordered returns the files in the order in which Kafka's tool prints them.
func (f *pairsByFile) ordered() []string {
	n := len(f.files)
	if n == 0 {
		return nil
	}
	return javaMapOrder(f.files, len(f.pairs[f.files[n-1]]))
}

// unique sorts pairs by their first number and keeps the last pair for each.
func unique(pairs [][2]int64) [][2]int64 {
	byFirst := map[int64]int64{}
	for _, p := range pairs {
		byFirst[p[0]] = p[1]
	}
	kept := make([][2]int64, 0, len(byFirst))
	for a, b := range byFirst {
		kept = append(kept, [2]int64{a, b})
	}
	slices.SortFunc(kept, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	return kept
}

func (c *inconsistencies) print(w io.Writer) {
	for _, file := range c.index.ordered() {
		fmt.Fprintf(w, "Mismatches in :%s\n", file)
		for _, p := range slices.Backward(unique(c.index.pairs[file])) {
			fmt.Fprintf(w, "  Index offset: %d, log offset: %d\n", p[0], p[1])
		}
	}
	for _, file := range c.mismatch.ordered() {
		fmt.Fprintf(w, "Found timestamp mismatch in :%s\n", file)
		for _, p := range c.mismatch.pairs[file] {
			fmt.Fprintf(w, "  Index timestamp: %d, log timestamp: %d\n", p[0], p[1])
		}
	}
	for _, file := range c.outOfOrder.ordered() {
		fmt.Fprintf(w, "Found out of order timestamp in :%s\n", file)
		for _, p := range c.outOfOrder.pairs[file] {
			fmt.Fprintf(w, "  Index timestamp: %d, Previously indexed timestamp: %d\n", p[0], p[1])
		}
	}
	for _, file := range c.notFound.ordered() {
		fmt.Fprintf(w, "The following indexed offsets are not found in :%s\n", file)
		for _, p := range c.notFound.pairs[file] {
			fmt.Fprintf(w, "Indexed offset: %d, found log offset: %d\n", p[0], p[1])
		}
	}
	for _, file := range c.gaps.ordered() {
		fmt.Fprintf(w, "Non-consecutive offsets in %s\n", file)
		for _, p := range unique(c.gaps.pairs[file]) {
			fmt.Fprintf(w, "  %d is followed by %d\n", p[0], p[1])
		}
	}
}
