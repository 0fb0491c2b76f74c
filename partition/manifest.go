package partition

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// A clean shutdown writes a manifest (logdir.ManifestFile) of all non-empty segments, so that the
// next start detects missing or resized files without reading them:
//
//	1
//	<CRC-32C, 8 hex digits>
//	<topic> <partition> <base> <next offset> <.log> <.index> <.timeindex> <.txnindex>
//
// The last four columns are sizes: in entries for .txnindex, in bytes for the others.
//
// The checksum covers the rows and the checkpoint files. Kafka ignores the manifest but rewrites
// the checkpoints, so a manifest becomes invalid when Kafka changes the directory.
//
// A partition that has lost records gets a damage report (logdir.DamageFile). It stays offline
// across restarts until an operator accepts the loss by removing that file, or until another
// replica leads and LogDirs.DiscardDamaged makes room for a new copy.

// maxManifestBytes limits the size of a manifest that is read. It allows about 500,000 segments.
const maxManifestBytes = 64 << 20

// maxDamageBytes limits the size of a damage report that is read.
const maxDamageBytes = 4096

const manifestFields = 8

// shutdownManifest lists the segments of one partition at the last clean shutdown.
type shutdownManifest struct {
	segments []log.Segment // sorted by base offset
	aborted  map[int64]int // number of transaction index entries by base offset, if not 0
}

// writeManifest writes the manifest. The checkpoints must already be final.
func (s *LogDir) writeManifest() error {
	var rows []string
	for p := range s.All() {
		if p.log != nil && p.producers.txns != nil {
			rows = append(rows, manifestRows(p.key, p.log, p.producers.txns)...)
		}
	}
	slices.Sort(rows)
	data := []byte(strings.Join(rows, ""))
	sum, err := s.manifestChecksum(data)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(s.env.fsys, filepath.Join(s.dir, logdir.ManifestFile),
		append(fmt.Appendf(nil, "1\n%08x\n", sum), data...))
}

func manifestRows(k logdir.Key, l *log.Log, txns *txnIndex) (rows []string) {
	aborted := txns.countsBelow(l.End())
	for _, s := range l.Segments() {
		if s.Size > 0 {
			rows = append(rows, fmt.Sprintf("%s %d %d %d %d %d %d %d\n",
				k.Topic, k.Index, s.Base, s.Next, s.Size, s.OffsetIndexSize, s.TimeIndexSize,
				aborted[s.Base]))
		}
	}
	return rows
}

// manifestChecksum returns the checksum of the rows and the checkpoint files.
func (s *LogDir) manifestChecksum(rows []byte) (uint32, error) {
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Checksum(rows, table)
	for _, name := range []string{
		logdir.RecoveryPointFile, logdir.LogStartFile, logdir.CleanerFile,
	} {
		data, err := vfs.ReadFile(s.env.fsys, filepath.Join(s.dir, name), logdir.MaxCheckpointBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		sum = crc32.Update(sum, table, data)
	}
	return sum, nil
}

// readManifests returns the manifest of each partition, or nil if there is no valid manifest file.
func (s *LogDir) readManifests() map[logdir.Key]*shutdownManifest {
	name := filepath.Join(s.dir, logdir.ManifestFile)
	data, err := vfs.ReadFile(s.env.fsys, name, maxManifestBytes)
	if !s.clean || err != nil {
		return nil
	}
	head, rest, _ := bytes.Cut(data, []byte("\n"))
	sum, rows, _ := bytes.Cut(rest, []byte("\n"))
	want, err := s.manifestChecksum(rows)
	if string(head) != "1" || err != nil || string(sum) != fmt.Sprintf("%08x", want) {
		s.env.logger.Debug("ignoring invalid shutdown manifest",
			"dir", s.dir, "file", logdir.ManifestFile)
		return nil
	}
	manifests := map[logdir.Key]*shutdownManifest{}
	for line := range strings.Lines(string(rows)) {
		k, segment, aborted, ok := parseManifestRow(line)
		if !ok {
			return nil // the checksum matches, so another version wrote the file
		}
		m := manifests[k]
		if m == nil {
			m = &shutdownManifest{aborted: map[int64]int{}}
			manifests[k] = m
		}
		m.segments = append(m.segments, segment)
		if aborted > 0 {
			m.aborted[segment.Base] = aborted
		}
	}
	for _, m := range manifests {
		slices.SortFunc(m.segments, func(a, b log.Segment) int {
			return cmp.Compare(a.Base, b.Base)
		})
	}
	return manifests
}

func parseManifestRow(line string) (k logdir.Key, s log.Segment, aborted int, ok bool) {
	f := strings.Fields(line)
	if len(f) != manifestFields {
		return k, s, 0, false
	}
	var n [manifestFields]int64
	for i := 1; i < len(f); i++ {
		v, err := strconv.ParseInt(f[i], 10, 64)
		if err != nil {
			return k, s, 0, false
		}
		n[i] = v
	}
	s = log.Segment{Base: n[2], Next: n[3], Size: n[4], OffsetIndexSize: n[5], TimeIndexSize: n[6]}
	return logdir.Key{Topic: f[0], Index: int32(n[1])}, s, int(n[7]), true
}

// manifestOf returns a partition's manifest, or nil if there is no valid manifest file. A partition
// that the file does not list had no records.
func (s *LogDir) manifestOf(k logdir.Key) *shutdownManifest {
	if s.manifests == nil {
		return nil
	}
	if m := s.manifests[k]; m != nil {
		return m
	}
	return &shutdownManifest{segments: []log.Segment{}}
}

// checkDamage returns true and an error if a partition directory contains a damage report.
func checkDamage(fsys vfs.FS, dir string) (bool, error) {
	name := filepath.Join(dir, logdir.DamageFile)
	data, err := vfs.ReadFile(fsys, name, maxDamageBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	}
	return true, fmt.Errorf("%s: remove %s to accept the data loss",
		strings.TrimSpace(string(data)), name)
}

// recordDamage writes a damage report, which keeps the partition offline across restarts.
func recordDamage(fsys vfs.FS, dir string, cause error) error {
	name := filepath.Join(dir, logdir.DamageFile)
	if err := vfs.WriteFileAtomic(fsys, name, []byte(cause.Error()+"\n")); err != nil {
		return errors.Join(cause, err)
	}
	return fmt.Errorf("%w: remove %s to accept the data loss", cause, name)
}
