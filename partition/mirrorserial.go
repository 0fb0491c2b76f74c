package partition

import (
	"sync"
	"time"

	"oncelog/logdir"
)

// A MetadataEntry identifies an entry of the metadata log.
type MetadataEntry = logdir.MetadataEntry

// mirrorSerial keeps a logdir.MirrorSerial on each disk, so one that is put back hides nothing.
type mirrorSerial struct {
	load sync.Once

	mu             sync.Mutex // guards the fields below, and is a leaf
	current, saved logdir.MirrorSerial
	saving         bool
}

// NoteMirrorSerial returns the highest number that any of the node's disks has been given. It
// stores a higher one in the background.
func (d *LogDirs) NoteMirrorSerial(serial int64) int64 {
	raise := func(n *logdir.MirrorSerial) { n.Serial = max(n.Serial, serial) }
	return d.updateSerial(raise).Serial
}

// SetMirrorEntry stores in the background which entry of the metadata a mirror's logs follow.
func (d *LogDirs) SetMirrorEntry(e MetadataEntry) {
	d.updateSerial(func(n *logdir.MirrorSerial) { n.Entry = e })
}

// ResetMirrorEntry is like SetMirrorEntry, but waits for the disks. It must precede any other
// change of the entry or the serial number.
func (d *LogDirs) ResetMirrorEntry(e MetadataEntry) {
	d.updateSerial(func(n *logdir.MirrorSerial) {
		n.Entry = e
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
	return m.current.Entry
}

func (d *LogDirs) updateSerial(update func(*logdir.MirrorSerial)) logdir.MirrorSerial {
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

// serialDirs returns the log directories, and then metadata.log.dir.
func (d *LogDirs) serialDirs() (dirs []string, logDirs int) {
	for s := range d.usable() {
		dirs = append(dirs, s.dir)
	}
	logDirs = len(dirs)
	if home := d.opened[0].brokerConfig().String("metadata.log.dir"); home != "" {
		dirs = append(dirs, home)
	}
	return dirs, logDirs
}

func (d *LogDirs) loadSerial() {
	highest := &d.serial.current
	dirs, logDirs := d.serialDirs()
	for i, dir := range dirs {
		n := logdir.ReadMirrorSerial(d.opened[0].env.fsys, dir)
		highest.Serial = max(highest.Serial, n.Serial)
		if i < logDirs && n.Entry.Index > highest.Entry.Index {
			highest.Entry = n.Entry
		}
	}
}

func (d *LogDirs) saveSerial() {
	m := &d.serial
	m.mu.Lock()
	n := m.current
	m.mu.Unlock()
	dirs, _ := d.serialDirs()
	for _, dir := range dirs {
		// The next number repeats a write that has failed.
		_ = logdir.WriteMirrorSerial(d.opened[0].env.fsys, dir, n)
	}
	m.mu.Lock()
	m.saved = n
	m.saving = false
	m.mu.Unlock()
	d.updateSerial(func(*logdir.MirrorSerial) {}) // A number may have changed meanwhile.
}
