package partition

import (
	"errors"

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
}

// Pasts returns the Past of each online directory.
func (d *LogDirs) Pasts() (pasts []Past) {
	for s := range d.usable() {
		pasts = append(pasts, Past{s.dir, s.DirectoryID(), s.integrity.Load().Last})
	}
	return pasts
}

// Registered records the broker epoch of this process.
func (d *LogDirs) Registered(brokerEpoch int64) {
	d.SetIntegrity(logdir.Integrity{Epoch: brokerEpoch})
}

// PreviousEpoch returns the broker epoch of the last process, or -1 if a replica may have lost
// records since.
func (d *LogDirs) PreviousEpoch() int64 { return d.Integrity().Epoch }
