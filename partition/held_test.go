package partition

import (
	"os"
	"path/filepath"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/log"
)

// A crash has come after a restart of the log has removed its segments.
func TestStartGathersTheSegmentsOfARestart(t *testing.T) {
	s := &LogDir{dir: t.TempDir(), env: &env{fsys: vfs.OS}}
	const name = "t-0.heldr0123456789abcdef01234567old-delete"
	segment := log.FileName(5, log.ExtLog)
	for _, dir := range []string{name, "t-0"} {
		must(t, os.Mkdir(filepath.Join(s.dir, dir), 0o700))
	}
	must(t, os.WriteFile(filepath.Join(s.dir, "t-0", segment+".deleted"), nil, 0o600))
	must(t, s.noteHeld(name))
	_, err := os.Stat(filepath.Join(s.dir, name, segment))
	must(t, err)
}
