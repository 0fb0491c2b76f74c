package log

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"oncelog/internal/vfs"
)

// logWithManifest returns a cleanly closed log and its segment list.
func logWithManifest(t *testing.T) (*closedLog, []Segment) {
	t.Helper()
	d := newClosedLog(t)
	l, _ := mustOpen(t, d.fs, fixtureSettings, Recovery{Clean: true})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return d, l.Segments()
}

// Open reports data that went missing after a clean shutdown, and changes nothing.
func TestLostAfterCleanShutdown(t *testing.T) {
	name := func(base int64, ext string) string { return "/p/" + FileName(base, ext) }
	cutBy := func(n int) func([]byte) []byte {
		return func(b []byte) []byte { return b[:len(b)-n] }
	}
	remove := func(name string) func(*closedLog) {
		return func(d *closedLog) {
			if err := d.fs.Remove(name); err != nil {
				d.t.Fatal(err)
			}
		}
	}
	change := func(base int64, f func([]byte) []byte) func(*closedLog) {
		return func(d *closedLog) { d.change(base, f) }
	}
	for what, tt := range map[string]struct {
		damage func(*closedLog)
		want   string
	}{
		"first missing":  {remove(name(0, ExtLog)), FileName(0, ExtLog) + " is missing"},
		"middle missing": {remove(name(12, ExtLog)), FileName(12, ExtLog) + " is missing"},
		"last missing":   {remove(name(24, ExtLog)), "the offsets from 24 to 35"},
		"middle shorter": {change(12, cutBy(1)), "bytes, it had"},
		"middle longer": {change(12, func(b []byte) []byte { return append(b, 0) }),
			"bytes, it had"},
		"last shorter": {change(24, cutBy(240)), "bytes, it had"},
		"zeroed tail": {change(24, func(b []byte) []byte {
			clear(b[len(b)-220:])
			return b
		}), "offset 33"},
		"bad last header": {change(24, func(b []byte) []byte {
			b[len(b)*3/4+16] = 7
			return b
		}), "offset 33"},
		"unlisted segment": {func(d *closedLog) {
			put(d.t, d.fs, name(100, ExtLog), get(d.t, d.fs, name(24, ExtLog)))
		},
			"wasn't there"},
	} {
		t.Run(what, func(t *testing.T) {
			d, manifest := logWithManifest(t)
			tt.damage(d)
			before := contents(t, d.fs)
			_, _, err := tryOpen(d.fs, fixtureSettings, Recovery{Clean: true, Segments: manifest})
			if !errors.Is(err, ErrLost) || !errors.Is(err, ErrCorrupt) ||
				!strings.Contains(err.Error(), tt.want) {
				t.Error(err)
			}
			checkContents(t, d.fs, before)
		})
	}
}

// contents returns the files of /p by name.
func contents(t *testing.T, m *vfs.Mem) map[string]string {
	files := map[string]string{}
	for _, name := range list(t, m) {
		files[name] = string(get(t, m, "/p/"+name))
	}
	return files
}

// checkContents compares the files of /p with want.
func checkContents(t *testing.T, m *vfs.Mem, want map[string]string) {
	t.Helper()
	got := contents(t, m)
	for name := range got {
		if _, ok := want[name]; !ok {
			t.Errorf("%s is new", name)
		}
	}
	for name, data := range want {
		if d, ok := got[name]; !ok || d != data {
			t.Errorf("%s exists: %t, has %d bytes, had %d", name, ok, len(d), len(data))
		}
	}
}

// Open rebuilds indexes that differ from the manifest and reports the reason.
func TestRebuiltAfterCleanShutdown(t *testing.T) {
	for what, tt := range map[string]struct {
		ext    string
		change func([]byte) []byte // nil removes the file
		want   string
	}{
		"missing index":      {ExtIndex, nil, ".index is missing"},
		"missing time index": {ExtTimeIndex, nil, ".timeindex is missing"},
		"index of an odd size": {ExtIndex, func(b []byte) []byte { return b[:len(b)-3] },
			"not a whole number of entries"},
		"short index": {ExtIndex, func(b []byte) []byte {
			return b[:len(b)-offsetEntryLen]
		}, "it had"},
		"empty index":      {ExtIndex, func(b []byte) []byte { return nil }, "it had"},
		"empty time index": {ExtTimeIndex, func(b []byte) []byte { return nil }, "it had"},
		"oversized index": {ExtIndex,
			func(b []byte) []byte { return append(b, make([]byte, 800)...) }, "more entries"},
	} {
		for _, base := range []int64{0, 12, 24} {
			t.Run(fmt.Sprint(what, base), func(t *testing.T) {
				d, manifest := logWithManifest(t)
				want := contents(t, d.fs)
				name := "/p/" + FileName(base, tt.ext)
				if tt.change == nil {
					if err := d.fs.Remove(name); err != nil {
						t.Fatal(err)
					}
				} else {
					put(t, d.fs, name, tt.change(get(t, d.fs, name)))
				}
				l, report := mustOpen(t, d.fs, fixtureSettings, Recovery{
					Clean: true, Segments: manifest,
				})
				if len(report.Rebuilt) != 1 || report.Rebuilt[0].Base != base ||
					!strings.Contains(report.Rebuilt[0].Cause, tt.want) {
					t.Errorf("%+v", report.Rebuilt)
				}
				checkBatches(t, collect(t, l, 0), d.batches)
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				checkContents(t, d.fs, want)
			})
		}
	}
}

// Extra bytes at the end of the last segment are truncated and do not count as loss.
func TestLongerAfterCleanShutdown(t *testing.T) {
	d, manifest := logWithManifest(t)
	d.change(24, func(b []byte) []byte { return append(b, 1, 2, 3) })
	l, report := mustOpen(t, d.fs, fixtureSettings, Recovery{Clean: true, Segments: manifest})
	if l.End() != 36 || report.Cut == nil || report.Cut.Bytes != 3 {
		t.Errorf("end %d, %+v", l.End(), report.Cut)
	}
}

// Reads bypass and flag wrong index entries, and RepairIndexes restores the index.
func TestRepairIndexes(t *testing.T) {
	for what, change := range map[string]func([]byte) []byte{
		"zeros": func(b []byte) []byte {
			clear(b)
			return b
		},
		"another offset": func(b []byte) []byte {
			b[3]++
			return b
		},
		"another position": func(b []byte) []byte {
			b[6] ^= 1
			return b
		},
		"beyond the end": func(b []byte) []byte {
			b[4] = 0x70
			return b
		},
	} {
		for _, base := range []int64{0, 24} {
			t.Run(fmt.Sprint(what, base), func(t *testing.T) {
				d, manifest := logWithManifest(t)
				want := contents(t, d.fs)
				name := "/p/" + FileName(base, ExtIndex)
				put(t, d.fs, name, change(get(t, d.fs, name)))
				l, report := mustOpen(t, d.fs, fixtureSettings, Recovery{
					Clean: true, Segments: manifest,
				})
				for offset := int64(0); offset < 36; offset++ {
					s, err := l.Read(offset, 1, true, 36)
					if err != nil || s.Len == 0 {
						t.Fatal(offset, s, err)
					}
					s.Release()
				}
				if l.NeedsIndexRepair() == (len(report.Rebuilt) > 0) {
					t.Errorf("needs repair: %t, %+v", l.NeedsIndexRepair(), report)
				}
				bases, err := l.RepairIndexes()
				if err != nil || len(bases) != 1-len(report.Rebuilt) || l.NeedsIndexRepair() {
					t.Errorf("repaired %v, %v", bases, err)
				}
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				checkContents(t, d.fs, want)
			})
		}
	}
}

// RepairIndexes returns ErrCorrupt if the .log itself is damaged.
func TestRepairIndexesFindsDamage(t *testing.T) {
	d, manifest := logWithManifest(t)
	d.change(0, func(b []byte) []byte {
		b[len(b)/4+100] ^= 1
		return b
	})
	put(t, d.fs, "/p/"+FileName(0, ExtIndex), make([]byte, manifest[0].OffsetIndexSize))
	l, _ := mustOpen(t, d.fs, fixtureSettings, Recovery{Clean: true, Segments: manifest})
	s, err := l.Read(9, 1, true, 36)
	if err != nil {
		t.Fatal(err)
	}
	s.Release()
	if _, err := l.RepairIndexes(); !errors.Is(err, ErrCorrupt) {
		t.Error(err)
	}
	checkBatches(t, collect(t, l, 12), d.batches[4:])
}
