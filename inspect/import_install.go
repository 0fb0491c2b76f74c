package inspect

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// stagingPrefix marks an incomplete copy. Brokers ignore names that start with a dot.
const stagingPrefix = logdir.ImportPrefix

// copyStep is the number of bytes copied between two progress reports.
const copyStep = 16 << 20

// install moves or copies a partition to its destination. If that exists, an earlier attempt has
// already done so.
func (m *importer) install(p *plannedPartition) error {
	to := p.destination()
	present, err := exists(m.fsys, to)
	if err != nil || present {
		return err
	}
	if !m.journal.Copy {
		err := m.fsys.Rename(p.From, to)
		if errors.Is(err, syscall.EXDEV) {
			return fmt.Errorf("%s is on another file system, use --copy: %w", to, err)
		}
		if err != nil {
			return err
		}
		return m.fsys.SyncDir(filepath.Dir(p.From))
	}
	staged := filepath.Join(p.Dir, stagingPrefix+filepath.Base(to))
	if err := m.fsys.RemoveAll(staged); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := m.copyDir(p.From, staged); err != nil {
		return errors.Join(err, m.fsys.RemoveAll(staged))
	}
	return m.fsys.Rename(staged, to)
}

func exists(fsys vfs.FS, name string) (bool, error) {
	_, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// copyDir durably copies the files of a partition.
func (m *importer) copyDir(from, to string) error {
	entries, err := m.fsys.ReadDir(from)
	if err != nil {
		return err
	}
	if err := m.fsys.MkdirAll(to, 0o755); err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			continue // not part of the partition
		}
		err := m.copyFile(filepath.Join(from, e.Name()), filepath.Join(to, e.Name()))
		if err != nil {
			return err
		}
	}
	return m.fsys.SyncDir(to)
}

func (m *importer) copyFile(from, to string) error {
	in, err := m.fsys.OpenFile(from, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := m.fsys.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	var src io.Reader = in
	if f := in.OS(); f != nil {
		src = f // lets the kernel do the copying
	}
	for err == nil {
		var n int64
		n, err = io.CopyN(out, src, copyStep)
		if filepath.Ext(from) == log.ExtLog {
			m.advance(n)
		}
	}
	if isEOF(err) {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// rollBack undoes installAll and, if that succeeds, removes the journal.
func (m *importer) rollBack() error {
	for _, t := range m.journal.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.From == p.destination() {
				continue
			}
			present, err := exists(m.fsys, p.destination())
			if err == nil && present {
				err = m.undo(p)
			}
			if err != nil {
				return fmt.Errorf("rolling back %s: %w: run the import again to continue",
					p.destination(), err)
			}
		}
	}
	return m.removeJournal()
}

func (m *importer) undo(p *plannedPartition) error {
	if m.journal.Copy {
		return m.fsys.RemoveAll(p.destination())
	}
	if err := m.fsys.Rename(p.destination(), p.From); err != nil {
		return err
	}
	return errors.Join(m.fsys.SyncDir(filepath.Dir(p.From)), m.fsys.SyncDir(p.Dir))
}
