package server

import (
	"path/filepath"
	"testing"

	"oncelog/config"
	"oncelog/internal/vfs"
)

// The name of a directory that join sets aside ends in the time of day.
func TestHiddenDirectoriesAreNoOrphanedPartitions(t *testing.T) {
	for name, orphaned := range map[string]bool{
		".refused-20270102-110612": false, ".Trash-1000": false, "orders-0": true,
	} {
		dir := t.TempDir()
		cfg, _, err := config.Load(config.LoadOptions{Set: []string{"log.dirs=" + dir}})
		if err == nil {
			err = vfs.MakeDir(vfs.OS, filepath.Join(dir, name))
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := (dataDirs{cfg, vfs.OS, false}).check(t.Context()); (err != nil) != orphaned {
			t.Errorf("%s: %v", name, err)
		}
	}
}
