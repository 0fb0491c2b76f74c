package partition

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"oncelog/logdir"
)

// SetIntegrity durably records the progress of a registration, for Integrity after a restart. A
// directory that would keep the marker of an earlier process goes offline.
func (d *LogDirs) SetIntegrity(i logdir.Integrity) {
	for _, dir := range d.dirs {
		if dir.logDir == nil || dir.failure() != nil {
			continue
		}
		err := dir.logDir.markBoot(i)
		if errors.Is(err, logdir.ErrOutdatedMarker) && !i.Pending.IsZero() {
			d.takeOffline(dir, err)
		}
	}
}

// Integrity reports whether the previous process lost records, as determined at startup.
func (d *LogDirs) Integrity() logdir.Integrity {
	all := *d.opened[0].integrity.Load()
	for _, dir := range d.dirs {
		if dir.logDir == nil {
			all = all.Merge(logdir.Integrity{Epoch: -1})
		} else {
			all = all.Merge(*dir.logDir.integrity.Load())
		}
	}
	return all
}

// A Past is what an online log directory knew of its broker's registrations at startup.
type Past struct {
	Path string
	ID   [16]byte
	Last logdir.Registration
	// Accepted is set if the operator wants to go on with the directory even if it is an old copy.
	Accepted bool
	// AcceptsLoss is set if the operator gives up the directories that the broker no longer has.
	AcceptsLoss bool
}

// ConsentFile returns the path of the file that sets Accepted.
func (p Past) ConsentFile() string { return filepath.Join(p.Path, logdir.AcceptOldCopyFile) }

// Pasts returns the Past of each online directory.
func (d *LogDirs) Pasts() (pasts []Past) {
	for s := range d.usable() {
		pasts = append(pasts, Past{
			Path: s.dir, ID: s.DirectoryID(), Last: s.integrity.Load().Last,
			Accepted:    logdir.OldCopyAccepted(s.env.fsys, s.dir),
			AcceptsLoss: logdir.LossAccepted(s.env.fsys, s.dir),
		})
	}
	return pasts
}

// EndAcceptance withdraws the operator's consent to old copies, so that it covers no later one.
func (d *LogDirs) EndAcceptance() {
	for s := range d.usable() {
		if err := logdir.EndAcceptance(s.env.fsys, s.dir); err != nil {
			s.env.logger.Warn("cannot remove the consent to an old copy: delete the file",
				"dir", s.dir, "file", logdir.AcceptOldCopyFile, "err", err)
		}
	}
}

// TakeLossConsent returns the ids of the directories in which the operator has consented to the
// loss of others. It first removes each consent, so that it covers no later loss.
func (d *LogDirs) TakeLossConsent() (ids [][16]byte) {
	for s := range d.usable() {
		found, err := logdir.TakeLossConsent(s.env.fsys, s.dir)
		if err != nil {
			s.env.logger.Warn("the consent to a lost directory is ignored, because it cannot be "+
				"removed", "dir", s.dir, "file", logdir.AcceptLostDirectoryFile, "err", err)
		} else if found {
			ids = append(ids, s.DirectoryID())
		}
	}
	return ids
}

// GiveUp durably keeps the log directories with the given ids from being opened again.
func (d *LogDirs) GiveUp(ids [][16]byte) error {
	s := d.opened[0]
	home := s.brokerConfig().MetadataHome()
	all, err := logdir.ReadGivenUp(s.env.fsys, home)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	return logdir.WriteGivenUp(s.env.fsys, home, all)
}

// failGivenUp takes such directories offline before anything reads their replicas.
func (d *LogDirs) failGivenUp(o Options) error {
	if o.Config == nil {
		return nil
	}
	ids, err := logdir.ReadGivenUp(o.FS, o.Config.MetadataHome())
	if ids == nil {
		return err
	}
	for _, dir := range d.dirs {
		p, _ := logdir.ReadProperties(o.FS, dir.path) // Opening the directory reports an error.
		if slices.Contains(ids, [16]byte(p.DirectoryID)) {
			dir.fail(&fs.PathError{Op: "open", Path: dir.path, Err: logdir.ErrGivenUp})
		}
	}
	return nil
}

// Registered records the broker epoch of this process.
func (d *LogDirs) Registered(brokerEpoch int64) {
	d.SetIntegrity(logdir.Integrity{Epoch: brokerEpoch})
}

// PreviousEpoch returns the broker epoch of the last process, or -1 if a replica may have lost
// records since.
func (d *LogDirs) PreviousEpoch() int64 { return d.Integrity().Epoch }
