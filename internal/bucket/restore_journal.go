package bucket

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
)

// JournalFile is in the first log directory while a restore is unfinished.
const JournalFile = ".restore"

// A journal identifies an unfinished restore.
type journal struct {
	Point      string
	KeepTiered bool
}

func (r *restorer) journalName() string { return filepath.Join(r.dirs[0], JournalFile) }

// IsInterrupted reports whether the directories of a node have an unfinished restore.
func IsInterrupted(fsys vfs.FS, cfg *config.Broker) bool {
	_, err := fsys.Stat(filepath.Join(cfg.LogDirs()[0], JournalFile))
	return err == nil
}

// checkDirs returns the journal of an unfinished restore. Without one, the directories must be
// unused.
func (r *restorer) checkDirs() (*journal, error) {
	data, err := vfs.ReadFile(r.FS, r.journalName(), 1<<20)
	if err == nil {
		begun := new(journal)
		_ = json.Unmarshal(data, begun) // a damaged one matches no backup
		return begun, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, dir := range append(slices.Clip(r.dirs), r.MetadataDir) {
		entries, err := r.FS.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if name := e.Name(); dir == r.MetadataDir || name == logdir.PropertiesFile ||
				e.IsDir() && name != "lost+found" && !strings.HasPrefix(name, ".") {
				return nil, fmt.Errorf("%s is in use, because it has %s: restore into empty "+
					"directories", dir, name)
			}
		}
	}
	return nil, nil
}

// begin writes the journal and locks the directories. It removes what an earlier attempt has left,
// except for the finished partitions of the same restore.
func (r *restorer) begin(begun *journal) (err error) {
	own := journal{
		fmt.Sprint(r.Backup.History(), r.snapshot.Time, r.dirs, r.TopicConfigs, r.result.Local,
			r.SkipOffsets),
		r.KeepTiered,
	}
	data, _ := json.Marshal(own)
	if begun == nil {
		if err := vfs.MakeDir(r.FS, r.dirs[0]); err != nil {
			return err
		}
		if err := vfs.WriteFileAtomic(r.FS, r.journalName(), data); err != nil {
			return err
		}
	}
	r.sessions, err = partition.OpenForImport(r.FS, r.dirs, "", int32(r.Config.Int("node.id")))
	if err != nil || begun == nil {
		return err
	}
	for _, dir := range r.dirs {
		entries, err := r.FS.ReadDir(dir)
		for _, e := range entries {
			isLog := logdir.IsPartitionDir(r.FS, dir, e)
			if err == nil && e.IsDir() &&
				(strings.HasPrefix(e.Name(), stagingPrefix) || isLog && *begun != own) {
				err = r.FS.RemoveAll(filepath.Join(dir, e.Name()))
			}
		}
		err = errors.Join(err, r.FS.SyncDir(dir))
		if err != nil {
			return err
		}
	}
	if err := r.FS.RemoveAll(r.MetadataDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.WriteFileAtomic(r.FS, r.journalName(), data)
}
