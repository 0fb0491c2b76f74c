package checkpoint

import (
	"fmt"
	"slices"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// AbortsFile is the name of the checkpoint of Aborts.
const AbortsFile = "txnindex-checkpoint"

// Aborts holds, by partition and segment base offset, how many entries of the segment's
// transaction index lie below the recovery point. A segment without aborts has no index file, and
// no recovery reads below that point, so nothing else shows that a file is missing or short.
//
// A count may be too high, which costs a scan of the segment.
type Aborts map[logdir.Key]map[int64]int

// Format returns the content of the file.
func (a Aborts) Format() []byte {
	var rows []string
	for k, counts := range a {
		for base, n := range counts {
			rows = append(rows, fmt.Sprintf("%s %d %d %d\n", k.Topic, k.Index, base, n))
		}
	}
	slices.Sort(rows)
	return fmt.Appendf(nil, "0\n%d\n%s", len(rows), strings.Join(rows, ""))
}

// ReadAborts reads the file. If it is damaged, the result has the rows that are not.
func ReadAborts(fsys vfs.FS, name string) (Aborts, error) {
	data, err := vfs.ReadFile(fsys, name, logdir.MaxCheckpointBytes)
	if err != nil {
		return nil, err
	}
	a := Aborts{}
	for row := range strings.Lines(string(data)) {
		var k logdir.Key
		var base int64
		var n int
		if _, err := fmt.Sscan(row, &k.Topic, &k.Index, &base, &n); err != nil {
			continue // the header, or damage
		}
		if a[k] == nil {
			a[k] = map[int64]int{}
		}
		a[k][base] = n
	}
	if !slices.Equal(a.Format(), data) {
		return a, logdir.ErrCheckpoint
	}
	return a, nil
}
