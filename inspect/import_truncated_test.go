package inspect

import (
	"errors"
	"path/filepath"
	"testing"

	"oncelog/logdir"
)

// A copy of truncated records has only batches. It may have gaps, and lie in a log directory that
// was shut down cleanly.
func TestImportTakesTruncatedRecords(t *testing.T) {
	for _, set := range []string{"txn", "compacted"} {
		m := newImportFixture(t)
		loadGolden(t, set, m.mem, "/node")
		dir := filepath.Join("/node", logdir.TruncatedName(set, 0, [16]byte{}))
		err := m.mem.Rename(filepath.Join("/node", logdir.DirName(set, 0)), dir)
		entries, _ := m.mem.ReadDir(dir)
		for _, e := range entries {
			if filepath.Ext(e.Name()) != ".log" && e.Name() != logdir.MetadataFile {
				err = errors.Join(err, m.mem.Remove(filepath.Join(dir, e.Name())))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		m.o.Sources = []string{dir}
		done := m.mustRun()
		r, err := Check(m.mem, "/data", CheckOptions{MetadataDir: m.o.MetadataDir})
		if err != nil || r.Worst() == Error || done.Records == 0 {
			t.Errorf("%s: %+v, %v, %v", set, done, r.Findings, err)
		}
	}
}
