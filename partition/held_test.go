package partition

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A crash has come after a restart of the log has removed its segments.
func TestStartGathersTheSegmentsOfARestart(t *testing.T) {
	for _, topic := range []string{"t", strings.Repeat("t", 230)} {
		s := &LogDir{dir: t.TempDir(), env: &env{fsys: vfs.OS}}
		name := topic[:min(len(topic), 200)] + "-0.heldr01234567000000000000002aold-delete"
		segment := log.FileName(5, log.ExtLog)
		for dir, id := range map[string]byte{name: 1, topic + "-0": 1, topic + "--0": 2} {
			dir = filepath.Join(s.dir, dir)
			must(t, os.Mkdir(dir, 0o700))
			must(t, logdir.WriteTopicID(vfs.OS, dir, protocol.UUID{id}))
		}
		must(t, os.WriteFile(filepath.Join(s.dir, topic+"-0", segment+".deleted"), nil, 0o600))
		must(t, s.noteHeld(name))
		_, err := os.Stat(filepath.Join(s.dir, name, segment))
		must(t, err)
		if end := (Held{Path: name}).TierEnd(); end != 42 {
			t.Errorf("the tier ended at %d, want 42", end)
		}
	}
}
