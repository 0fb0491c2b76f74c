package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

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
}

type bootMarker struct {
	BootID      string `json:"bootId"`
	BrokerEpoch int64  `json:"brokerEpoch"`
	Pending     string `json:"pending,omitempty"`
	Lost        bool   `json:"lost,omitempty"`
}

// WriteIntegrity durably writes the boot marker. The file is overwritten in place, which works on a
// full disk. After an error it is removed.
func WriteIntegrity(fsys vfs.FS, dir string, i Integrity) error {
	name := filepath.Join(dir, BootFile)
	m := bootMarker{BootID: vfs.BootID(fsys), BrokerEpoch: i.Epoch, Lost: i.Lost}
	if !i.Pending.IsZero() {
		m.Pending = i.Pending.String()
	}
	data, _ := json.Marshal(m)
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%-127s\n", data), 0)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		return errors.Join(err, fsys.RemoveAll(name))
	}
	if i.Lost {
		return fsys.SyncDir(dir)
	}
	return nil
}

// ReadIntegrity reads the boot marker. clean and cleanEpoch are the results of TakeShutdownMarker.
// No write is lost in a clean shutdown, or in a crash without a reboot.
func ReadIntegrity(fsys vfs.FS, dir string, clean bool, cleanEpoch int64) Integrity {
	var m bootMarker
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, BootFile), maxMetadataBytes)
	if err != nil || json.Unmarshal(data, &m) != nil {
		m = bootMarker{}
	}
	if clean {
		m.BrokerEpoch = cleanEpoch
	} else if m.BootID == "" || m.BootID != vfs.BootID(fsys) {
		m.BrokerEpoch = -1
		m.Pending = ""
	}
	i := Integrity{Epoch: m.BrokerEpoch, Lost: m.Lost}
	if i.Lost || i.Epoch <= 0 {
		i.Epoch = -1
	}
	if id, err := protocol.ParseUUID(m.Pending); err == nil {
		i.Pending = id
	}
	return i
}

// Merge returns the integrity of a node that has the directories of both i and other.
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

// ReadBootMarker returns the epoch of a marker that was written since the machine started, or -1.
func ReadBootMarker(fsys vfs.FS, dir string) (brokerEpoch int64) {
	return ReadIntegrity(fsys, dir, false, -1).Epoch
}
