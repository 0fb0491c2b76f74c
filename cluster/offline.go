package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// HasMetadata reports whether a controller has committed anything in a metadata directory. What an
// interrupted first start leaves does not count; damaged metadata does.
func HasMetadata(dir string) (bool, error) {
	if checkPresent(dir) != nil {
		return true, nil
	}
	f, err := os.Open(filepath.Join(dir, storeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	found := errors.New("found")
	_, err = verifyStore(f, func(l *raft.Log) error {
		if l.Type == raft.LogCommand {
			return found
		}
		return nil
	})
	if errors.Is(err, found) || isDamage(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	snapshots, err := verifySnapshots(dir)
	return len(snapshots) > 0, err
}

// ReadImage gives the image that a metadata directory holds, whose controller isn't running, and changes nothing. Everything in raft's log
// counts as committed, which it is where this node votes alone.
func ReadImage(dir string) (*Image, error) {
	im, _, err := Verify(dir)
	return im, err
}

// Verify is like ReadImage and also describes damage that loses nothing and that Open mends. For
// other damage the error is a *DamageError.
func Verify(dir string) (im *Image, warnings []string, err error) {
	if err := checkPresent(dir); err != nil {
		return nil, nil, err
	}
	f, err := openLocked(filepath.Join(dir, storeFile), os.O_RDONLY)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	snapshots, err := verifySnapshots(dir)
	if err != nil {
		return nil, nil, err
	}
	base := snapshots.intact(0)
	machine, err := base.restore()
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", base.dir, err)
	}
	summary, err := verifyStore(f, func(l *raft.Log) error {
		if l.Index > base.index && l.Type == raft.LogCommand {
			machine.Apply(l) // a failure is reported below, unless damage explains it
		}
		return nil
	})
	if err != nil {
		return nil, nil, blame(f.Name(), err)
	}
	if err := summary.checkComplete(dir, snapshots); err != nil {
		return nil, nil, err
	}
	if err := machine.broken(); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	if len(summary.corrected) > 0 {
		warnings = append(warnings, f.Name()+": a bit of a meta page is flipped; the next start corrects it")
	}
	for _, s := range snapshots {
		if s.damage != nil {
			warnings = append(warnings, fmt.Sprintf("%s: %v; the next start does without this snapshot", s.damage.File, s.damage.Err))
		}
	}
	return machine.board.image.Load(), warnings, nil
}
