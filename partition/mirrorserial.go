package partition

import (
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// mirrorNumbers are the contents of a logdir.MirrorSerialFile.
type mirrorNumbers struct{ serial, version int64 }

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

// SetMirrorVersion stores in the background which version of a mirror's metadata the logs follow.
func (d *LogDirs) SetMirrorVersion(version int64) {
	d.updateSerial(func(n *mirrorNumbers) { n.version = version })
}

// MirrorVersion returns that version, or 0. At first it is the highest on any of the node's disks.
func (d *LogDirs) MirrorVersion() int64 {
	m := &d.serial
	m.load.Do(d.loadSerial)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current.version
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

func (d *LogDirs) serialFiles() (names []string) {
	if home := d.opened[0].brokerConfig().String("metadata.log.dir"); home != "" {
		names = append(names, filepath.Join(home, logdir.MirrorSerialFile))
	}
	for s := range d.usable() {
		names = append(names, filepath.Join(s.dir, logdir.MirrorSerialFile))
	}
	return names
}

func (d *LogDirs) loadSerial() {
	const maxBytes = 64
	highest := &d.serial.current
	for _, name := range d.serialFiles() {
		// A file that is missing or damaged is no evidence.
		data, _ := vfs.ReadFile(d.opened[0].env.fsys, name, maxBytes)
		var n mirrorNumbers
		if _, err := fmt.Sscanln(string(data), &n.serial, &n.version); err == nil {
			highest.serial = max(highest.serial, n.serial)
			highest.version = max(highest.version, n.version)
		}
	}
}

func (d *LogDirs) saveSerial() {
	m := &d.serial
	m.mu.Lock()
	n := m.current
	m.mu.Unlock()
	for _, name := range d.serialFiles() {
		// The next number repeats a write that has failed.
		_ = vfs.ReplaceFile(d.opened[0].env.fsys, name, fmt.Appendln(nil, n.serial, n.version))
	}
	m.mu.Lock()
	m.saved = n
	m.saving = false
	m.mu.Unlock()
	d.updateSerial(func(*mirrorNumbers) {}) // A number may have changed meanwhile.
}
