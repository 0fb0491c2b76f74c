package bucket

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"time"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// stagingPrefix marks a partition that is being downloaded. Brokers ignore names with a leading
// dot.
const stagingPrefix = logdir.RestorePrefix

// restoreLog downloads a partition, unless an earlier attempt has.
func (r *restorer) restoreLog(ctx context.Context, l *Log) error {
	t := r.image.TopicByID(l.Topic)
	dir := r.places[l.LogID]
	name := filepath.Join(dir, logdir.DirName(t.Name, l.Partition))
	if _, err := r.FS.Stat(name); err == nil || l.End == 0 { // the broker creates an empty one
		r.advance(l.Bytes)
		return nil
	}
	m, err := r.manifest(ctx, l)
	if err != nil {
		return err
	}
	cfg := r.configs[l.Topic]
	w := &logWriter{
		fs: r.FS, dir: filepath.Join(dir, fmt.Sprint(stagingPrefix, l.Topic, ".", l.Partition)),
		settings: log.Settings{SegmentBytes: cfg.SegmentBytes, SegmentMs: cfg.SegmentMs},
		start:    r.localStart(l), open: map[int64]int16{},
	}
	err = r.FS.MkdirAll(w.dir, 0o755)
	if err == nil {
		err = r.readLog(ctx, l, &m, w.start, w.append)
	}
	if err == nil {
		err = w.end(l.End, t.Partitions[l.Partition].LeaderEpoch+1)
	}
	if err != nil {
		if w.log != nil {
			w.log.Abandon()
		}
		return err
	}
	err = errors.Join(w.log.Close(), logdir.RestoreTopicID(r.FS, w.dir, l.Topic))
	if err != nil {
		return err
	}
	return r.FS.Rename(w.dir, name)
}

// A logWriter writes the segments of one partition.
type logWriter struct {
	fs       vfs.FS
	dir      string
	settings log.Settings
	start    int64
	log      *log.Log        // nil before the first batch
	open     map[int64]int16 // the epochs of the producers with an open transaction
}

func (w *logWriter) create(base int64) {
	if w.log == nil {
		w.log = log.New(w.fs, w.dir, log.Options{Settings: w.settings}, base, time.Now())
	}
}

func (w *logWriter) append(run []byte) error {
	w.create(min(w.start, protocol.Batch(run).Header().BaseOffset))
	for rest := run; len(rest) > 0; {
		h := protocol.Batch(rest).Header()
		if h.Control() {
			delete(w.open, h.ProducerID)
		} else if h.Transactional() {
			w.open[h.ProducerID] = h.ProducerEpoch
		}
		rest = rest[h.Size:]
	}
	for len(run) > 0 {
		_, n, err := w.log.AppendRun(run, time.Now())
		if err != nil {
			return fmt.Errorf("%w: %w", errLocal, err)
		}
		run = run[n:]
	}
	return nil
}

// end makes the log end at an offset, and then aborts its open transactions.
func (w *logWriter) end(offset int64, leaderEpoch int32) error {
	w.create(w.start)
	if err := w.log.CreateFirstSegment(); err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	var markers []byte
	if w.log.End() < offset && len(w.open) == 0 { // compaction has removed the last batch
		markers = controlmarkers.Encode(controlmarkers.Marker{}, 0, 0, now)
		protocol.Batch(markers).SetBase(offset, leaderEpoch)
	}
	for i, id := range slices.Sorted(maps.Keys(w.open)) {
		epoch := min(w.open[id], math.MaxInt16-1) + 1
		b := controlmarkers.Encode(controlmarkers.Marker{}, id, epoch, now)
		b.SetBase(offset+int64(i), leaderEpoch)
		markers = append(markers, b...)
	}
	if markers == nil {
		return nil
	}
	return w.append(markers)
}
