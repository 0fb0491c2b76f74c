package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"oncelog/logdir"
)

// rescueDeleted makes strays of the replicas of those deleted topics that the new metadata will not
// know. The next start would take such a topic for purged, and erase its replicas.
func (r *repairer) rescueDeleted() error {
	live := map[[16]byte]bool{}
	for _, t := range r.topics {
		live[t.ID] = true
	}
	for _, c := range r.dirs {
		shelf := filepath.Join(c.dir, logdir.DeletedDir)
		entries, err := c.fsys.ReadDir(shelf)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			topic, index, _, ours := logdir.ParseDirName(e.Name())
			id, _ := logdir.ReadTopicID(c.fsys, filepath.Join(shelf, e.Name())) // or else zero
			if !ours || !e.IsDir() || live[id] || r.salvaged.DeletedTopic(id) != nil {
				continue
			}
			stray := filepath.Join(c.dir, e.Name())
			r.o.Tell(fmt.Sprintf("%s-%d belongs to a deleted topic, which can no longer be "+
				"undeleted; its records stay in %s", topic, index, stray))
			if r.o.DryRun {
				continue
			}
			if err := c.fsys.Rename(filepath.Join(shelf, e.Name()), stray); err != nil {
				return err
			}
			// With that file, the directory would count as deleted under any name.
			err := c.fsys.Remove(filepath.Join(stray, logdir.KeptFile))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if err := errors.Join(c.fsys.SyncDir(shelf), c.fsys.SyncDir(c.dir)); err != nil {
			return err
		}
	}
	return nil
}
