package logdir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// Integrity records whether a log directory has lost records since its broker registered.
type Integrity struct {
	// Epoch is the broker epoch since which no record has been lost, or -1.
	Epoch int64
	// Pending is the incarnation of a registration whose outcome is unknown, or zero. No record has
	// been lost since it was sent. If the controller accepted it, it supersedes Epoch and Lost.
	Pending protocol.UUID
	// Lost is set from the first evidence of a loss until a controller has acknowledged it.
	Lost bool
	// Last outlives a crash. It shows whether the directory is an old copy.
	Last Registration
}

// A Registration is the latest that a directory knows of.
type Registration struct {
	Epoch int64 // 0 if it is unknown
	// Incarnation is that of the last process that has sent one. The controller may have given that
	// process a later epoch.
	Incarnation protocol.UUID
}

// Precedes reports whether a broker has registered since the directory last took part.
func (r Registration) Precedes(latest Registration) bool {
	return r.Epoch > 0 && r.Epoch < latest.Epoch && r.Incarnation != latest.Incarnation
}

// A bootMarker has an incarnation in at most one field.
type bootMarker struct {
	BrokerEpoch int64  `json:"brokerEpoch"`
	Pending     string `json:"pending,omitempty"`
	Incarnation string `json:"incarnation,omitempty"`
	Lost        bool   `json:"lost,omitempty"`
	// Stopped is the epoch in the shutdown marker, from a clean shutdown until the next start.
	Stopped *int64 `json:"stopped,omitempty"`
}

// ErrOutdatedMarker means that a boot marker could be neither written nor removed. If the broker
// registered with that directory, the next start would take the directory for an old copy.
var ErrOutdatedMarker = errors.New("cannot update " + RegistrationFile)

// WriteIntegrity durably writes the boot marker. The file is overwritten in place, which works on a
// full disk. After an error it is removed.
func WriteIntegrity(fsys vfs.FS, dir string, i Integrity) error {
	return i.marker().write(fsys, dir)
}

func (i Integrity) marker() bootMarker {
	m := bootMarker{BrokerEpoch: cmp.Or(i.Last.Epoch, i.Epoch), Lost: i.Lost}
	if !i.Pending.IsZero() {
		m.Pending = i.Pending.String()
	} else if !i.Last.Incarnation.IsZero() {
		m.Incarnation = i.Last.Incarnation.String()
	}
	return m
}

func (m bootMarker) write(fsys vfs.FS, dir string) error {
	name := filepath.Join(dir, RegistrationFile)
	earlier := filepath.Join(dir, BootFile)
	// Unlike a new file, a rename needs no space, and leaves one marker at every instant.
	err := fsys.Rename(earlier, name)
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = m.overwrite(fsys, name)
	}
	if err != nil {
		if errors.Join(fsys.RemoveAll(name), fsys.RemoveAll(earlier), fsys.SyncDir(dir)) != nil {
			return fmt.Errorf("%w: %w", ErrOutdatedMarker, err)
		}
		return err
	}
	if m.Lost {
		return fsys.SyncDir(dir)
	}
	return nil
}

func (m bootMarker) overwrite(fsys vfs.FS, name string) error {
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	data, _ := json.Marshal(m)
	_, err = f.WriteAt(fmt.Appendf(nil, "%-127s\n", data), 0)
	return errors.Join(err, f.Sync(), f.Close())
}

// readBootMarker returns the marker and the name of its file, or "" if there is none. An unreadable
// marker is zero. A BootFile comes first, because it shows that an earlier release has run last.
func readBootMarker(fsys vfs.FS, dir string) (m bootMarker, file string) {
	for _, file := range []string{BootFile, RegistrationFile} {
		data, err := vfs.ReadFile(fsys, filepath.Join(dir, file), maxMetadataBytes)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil || json.Unmarshal(data, &m) != nil {
			return bootMarker{}, file
		}
		return m, file
	}
	return bootMarker{}, ""
}

// HasBootMarker reports whether a cluster member has used the directory.
func HasBootMarker(fsys vfs.FS, dir string) bool {
	return slices.ContainsFunc([]string{BootFile, RegistrationFile}, func(file string) bool {
		_, err := fsys.Stat(filepath.Join(dir, file))
		return err == nil
	})
}

// OldCopyAccepted reports whether the directory has an AcceptOldCopyFile.
func OldCopyAccepted(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, AcceptOldCopyFile))
	return err == nil
}

// EndAcceptance durably removes the AcceptOldCopyFile, if there is one.
func EndAcceptance(fsys vfs.FS, dir string) error {
	_, err := takeFile(fsys, dir, AcceptOldCopyFile)
	return err
}

// LossAccepted reports whether the directory has an AcceptLostDirectoryFile.
func LossAccepted(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, AcceptLostDirectoryFile))
	return err == nil
}

// TakeLossConsent durably removes the AcceptLostDirectoryFile, and reports whether there was one.
func TakeLossConsent(fsys vfs.FS, dir string) (bool, error) {
	return takeFile(fsys, dir, AcceptLostDirectoryFile)
}

func takeFile(fsys vfs.FS, dir, name string) (found bool, _ error) {
	path := filepath.Join(dir, name)
	if _, err := fsys.Stat(path); err != nil {
		return false, nil
	}
	if err := fsys.Remove(path); err != nil {
		return true, err
	}
	return true, fsys.SyncDir(dir)
}

// ReadIntegrity reads the boot marker. clean and cleanEpoch are the results of TakeMemberShutdown.
// Only a clean shutdown shows that no write is lost: a snapshot of a running node looks like a
// kill.
func ReadIntegrity(fsys vfs.FS, dir string, clean bool, cleanEpoch int64) Integrity {
	m, _ := readBootMarker(fsys, dir)
	i := Integrity{Epoch: -1, Lost: m.Lost, Last: Registration{Epoch: max(m.BrokerEpoch, 0)}}
	if id, err := protocol.ParseUUID(cmp.Or(m.Pending, m.Incarnation)); err == nil {
		i.Last.Incarnation = id
	}
	if clean && m.Pending != "" {
		i.Pending = i.Last.Incarnation
	}
	if clean && !i.Lost && cleanEpoch > 0 {
		i.Epoch = cleanEpoch
	}
	return i
}

// Merge returns the integrity of a node that has the directories of both i and other. It keeps the
// Last of i.
func (i Integrity) Merge(other Integrity) Integrity {
	if i.Epoch != other.Epoch {
		i.Epoch = -1
	}
	if i.Pending != other.Pending {
		i.Pending = protocol.UUID{}
	}
	i.Lost = i.Lost || other.Lost
	return i
}

// WriteBootMarker is like WriteIntegrity, for the epoch alone.
func WriteBootMarker(fsys vfs.FS, dir string, brokerEpoch int64) error {
	return WriteIntegrity(fsys, dir, Integrity{Epoch: brokerEpoch})
}

// ReadBootMarker returns the epoch of the last registration that a marker records, or -1.
func ReadBootMarker(fsys vfs.FS, dir string) (brokerEpoch int64) {
	return cmp.Or(ReadIntegrity(fsys, dir, false, -1).Last.Epoch, -1)
}
