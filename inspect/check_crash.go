package inspect

import (
	"cmp"
	"math"
	"slices"

	"oncelog/log"
	"oncelog/partition"
)

// A broker that is running, or was killed, has operations half done and derived files that lag
// behind the log. Such a state is a note, but only where an interruption can explain it: never after
// a clean stop, and for lagging files only at or above the recovery point.

// pageSize is the unit in which a kill can cut a write short.
const pageSize = 4096

// unlessInterrupted returns Note if the stop was not clean and that explains a finding, else s.
func (c *checker) unlessInterrupted(s Severity, explained bool) Severity {
	if explained && !c.clean {
		return Note
	}
	return s
}

// replayed reports whether a recovery reads the batch at an offset.
func (p *partitionCheck) replayed(offset int64) bool {
	return offset >= p.offsets[partition.RecoveryPointFile]
}

// unfinished reports whether the segment's indexes may be incomplete: it is the active one, or a
// recovery, which may itself have been killed, writes them anew.
func (s *segmentCheck) unfinished() bool {
	return s.last() || !s.o.Live && s.replayed(s.nextBase-1)
}

// leftovers are the files of a partition that belong to an unfinished compaction or deletion.
type leftovers struct {
	cleaned []int64           // bases of the .cleaned files
	swaps   map[string]int64  // sizes of the .swap files, by their final names
	deleted []int64           // bases of the .deleted files
	renamed map[string]string // final name -> the .swap file that stands for it
}

// actual returns the name of the file that holds what belongs under name.
func (l *leftovers) actual(name string) string { return cmp.Or(l.renamed[name], name) }

// finishSwaps changes the list of files as log.Open changes the directory: the output of a
// committed compaction replaces the segments that it covers.
func (p *partitionCheck) finishSwaps() {
	uncommitted := slices.Min(append(p.left.cleaned, math.MaxInt64))
	for name, size := range p.left.swaps {
		if base, ext, _ := log.ParseFileName(name); ext == log.ExtLog && base < uncommitted {
			p.dropSegments(base, p.endOf(name+log.SuffixSwap, base, size))
		}
	}
	for name, size := range p.left.swaps {
		if base, ext, _ := log.ParseFileName(name); base < uncommitted {
			p.left.renamed[name] = name + log.SuffixSwap
			p.note(base, ext, size)
		}
	}
}

// dropSegments forgets the segments with bases in [from, to).
func (p *partitionCheck) dropSegments(from, to int64) {
	for base, files := range p.files {
		if base >= from && base < to {
			for _, ext := range segmentExts {
				delete(files, ext)
			}
		}
	}
}

// endOf returns the offset behind the last batch of a file, at least base+1. Errors are left to the
// check of the segment.
func (p *partitionCheck) endOf(name string, base, size int64) int64 {
	end := base + 1
	f, err := p.open(name)
	if err != nil {
		return end
	}
	defer f.Close()
	sc := newScanner(f, size)
	for b, _, err := sc.next(); err == nil; b, _, err = sc.next() {
		h := b.Header()
		end = max(end, h.LastOffset()+1)
	}
	return end
}
