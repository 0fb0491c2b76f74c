package partition

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// mirrorSerial is the state of LogDirs.NoteMirrorSerial.
type mirrorSerial struct {
	load sync.Once

	mu             sync.Mutex // guards the fields below, and is a leaf
	highest, saved int64
	saving         bool
}

// NoteMirrorSerial returns the highest number that any of the node's disks has been given. It
// stores a higher one on each of them in the background, so a disk that is put back hides none.
func (d *LogDirs) NoteMirrorSerial(serial int64) int64 {
	m := &d.serial
	m.load.Do(d.loadSerial)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.highest = max(m.highest, serial)
	if m.highest > m.saved && !m.saving {
		m.saving = true
		d.opened[0].env.scheduler.After(0, func(time.Time) { d.saveSerial() })
	}
	return m.highest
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
	const maxBytes = 32
	for _, name := range d.serialFiles() {
		// A file that is missing or damaged is no evidence.
		data, _ := vfs.ReadFile(d.opened[0].env.fsys, name, maxBytes)
		if serial, err := strconv.ParseInt(strings.TrimSpace(string(data)), 10, 63); err == nil {
			d.serial.highest = max(d.serial.highest, serial)
		}
	}
}

func (d *LogDirs) saveSerial() {
	m := &d.serial
	m.mu.Lock()
	serial := m.highest
	m.mu.Unlock()
	for _, name := range d.serialFiles() {
		// The next number repeats a write that has failed.
		_ = vfs.ReplaceFile(d.opened[0].env.fsys, name, fmt.Appendln(nil, serial))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.saved = serial
	m.saving = false
}
