package partition

import (
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// A MetadataEntry identifies an entry of the metadata log. Metadata that has gone back in time uses
// the index again. The zero value stands for none.
type MetadataEntry struct {
	Index    int64
	Appended int64 // in Unix nanoseconds, or 0 if that is unknown
}

// mirrorNumbers are the contents of a logdir.MirrorSerialFile.
type mirrorNumbers struct {
	serial int64
	entry  MetadataEntry
}

// mirrorSerial keeps those numbers on each disk of the node, so a disk that is put back hides none.
type mirrorSerial struct {
	load sync.Once

	mu             sync.Mutex // guards the fields below, and is a leaf
	current, saved mirrorNumbers
	saving         bool
}

// NoteMirrorSerial returns the highest number that any of the node's disks has been given. It
// stores a higher one in the background.
func (d *LogDirs) NoteMirrorSerial(serial int64) int64 {
	return d.updateSerial(func(n *mirrorNumbers) { n.serial = max(n.serial, serial) }).serial
}

// SetMirrorEntry stores in the background which entry of the metadata a mirror's logs follow.
func (d *LogDirs) SetMirrorEntry(e MetadataEntry) {
	d.updateSerial(func(n *mirrorNumbers) { n.entry = e })
}

// ResetMirrorEntry is like SetMirrorEntry, but waits for the disks. It must precede any other
// change of the entry or the serial number.
func (d *LogDirs) ResetMirrorEntry(e MetadataEntry) {
	d.updateSerial(func(n *mirrorNumbers) {
		n.entry = e
		d.serial.saving = true
	})
	d.saveSerial()
}

// MirrorEntry returns that entry. At first it is the latest that any log directory has.
func (d *LogDirs) MirrorEntry() MetadataEntry {
	m := &d.serial
	m.load.Do(d.loadSerial)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current.entry
}

func (d *LogDirs) updateSerial(update func(*mirrorNumbers)) mirrorNumbers {
	m := &d.serial
	m.load.Do(d.loadSerial)
	m.mu.Lock()
	defer m.mu.Unlock()
	update(&m.current)
	if m.current != m.saved && !m.saving {
		m.saving = true
		d.opened[0].env.scheduler.After(0, func(time.Time) { d.saveSerial() })
	}
	return m.current
}

// serialFiles returns the files of the log directories, and then that of metadata.log.dir.
func (d *LogDirs) serialFiles() (names []string, logDirs int) {
	for s := range d.usable() {
		names = append(names, filepath.Join(s.dir, logdir.MirrorSerialFile))
	}
	logDirs = len(names)
	if home := d.opened[0].brokerConfig().String("metadata.log.dir"); home != "" {
		names = append(names, filepath.Join(home, logdir.MirrorSerialFile))
	}
	return names, logDirs
}

func (d *LogDirs) loadSerial() {
	const maxBytes = 64
	highest := &d.serial.current
	names, logDirs := d.serialFiles()
	for i, name := range names {
		// A file that is missing or damaged is no evidence.
		data, _ := vfs.ReadFile(d.opened[0].env.fsys, name, maxBytes)
		var n mirrorNumbers
		_, err := fmt.Sscanln(string(data), &n.serial, &n.entry.Index, &n.entry.Appended)
		if err != nil {
			continue
		}
		highest.serial = max(highest.serial, n.serial)
		if i < logDirs && n.entry.Index > highest.entry.Index {
			highest.entry = n.entry
		}
	}
}

func (d *LogDirs) saveSerial() {
	m := &d.serial
	m.mu.Lock()
	n := m.current
	m.mu.Unlock()
	names, _ := d.serialFiles()
	data := fmt.Appendln(nil, n.serial, n.entry.Index, n.entry.Appended)
	for _, name := range names {
		// The next number repeats a write that has failed.
		_ = vfs.ReplaceFile(d.opened[0].env.fsys, name, data)
	}
	m.mu.Lock()
	m.saved = n
	m.saving = false
	m.mu.Unlock()
	d.updateSerial(func(*mirrorNumbers) {}) // A number may have changed meanwhile.
}
