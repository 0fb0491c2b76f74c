package bucket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"oncelog/cluster"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// stagingPrefix marks a partition that is being downloaded. Brokers ignore names with a leading
// dot.
const stagingPrefix = logdir.RestorePrefix

// lossesFile lists what a partition lacks, for a restore that is repeated. It stays as a record.
const lossesFile = "restore-losses.json"

// restoreLog downloads a partition, unless an earlier attempt has.
func (r *restorer) restoreLog(ctx context.Context, l *Log) error {
	t := r.snapshot.Topics[l.Topic]
	dir := r.places[l.LogID]
	name := filepath.Join(dir, logdir.DirName(t.Name, l.Partition))
	skipped := r.SkipOffsets
	if cluster.IsInternal(t.Name) {
		skipped = 0
	}
	if l.End == 0 && skipped == 0 { // the broker creates an empty one
		return nil
	}
	kept, err := r.keepsEarlier(name)
	if kept || err != nil {
		r.advance(l.Bytes)
		return err
	}
	cfg := r.configs[l.Topic]
	w := &logWriter{
		fs: r.FS, dir: filepath.Join(dir, fmt.Sprint(stagingPrefix, l.Topic, ".", l.Partition)),
		settings: log.Settings{SegmentBytes: cfg.SegmentBytes, SegmentMs: cfg.SegmentMs},
		start:    r.localStart(l),
	}
	err = r.FS.MkdirAll(w.dir, 0o755)
	if err == nil {
		err = r.writeLog(ctx, l, w, skipped)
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

// keepsEarlier reports whether an earlier attempt has left a whole partition. It removes one with
// losses, whose objects may be back.
func (r *restorer) keepsEarlier(dir string) (bool, error) {
	if _, err := r.FS.Stat(dir); err != nil {
		return false, nil
	}
	if _, err := r.FS.Stat(filepath.Join(dir, lossesFile)); errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	doomed := filepath.Join(filepath.Dir(dir), stagingPrefix+protocol.NewUUID().String())
	if err := r.FS.Rename(dir, doomed); err != nil {
		return false, err
	}
	return false, r.FS.RemoveAll(doomed)
}

func (r *restorer) writeLog(ctx context.Context, l *Log, w *logWriter, skipped int32) error {
	first := true
	b := NewBuilder(w.start, func(run []byte) error {
		if first {
			r.noteAge(l, protocol.Batch(run).Header().MaxTimestamp)
			first = false
		}
		return w.append(run)
	})
	var losses []report.Loss
	var lose func(report.Loss) error
	if r.Partial {
		lose = func(loss report.Loss) error {
			losses = append(losses, loss)
			return nil
		}
	}
	if err := r.build(ctx, l, b, lose); err != nil {
		return err
	}
	epoch := r.snapshot.Topics[l.Topic].LeaderEpoch + 1
	if err := errors.Join(b.End(l.End, int64(skipped), epoch), w.finish()); err != nil {
		return err
	}
	if losses == nil {
		return nil
	}
	r.mu.Lock()
	r.result.Losses = append(r.result.Losses, losses...)
	r.mu.Unlock()
	data, _ := json.Marshal(losses) // The value has only numbers and text.
	return vfs.WriteFileAtomic(r.FS, filepath.Join(w.dir, lossesFile), data)
}

// A logWriter writes the segments of one partition.
type logWriter struct {
	fs       vfs.FS
	dir      string
	settings log.Settings
	start    int64
	log      *log.Log // nil before the first batch
}

func (w *logWriter) create(base int64) {
	if w.log == nil {
		w.log = log.New(w.fs, w.dir, log.Options{Settings: w.settings}, base, time.Now())
	}
}

func (w *logWriter) append(run []byte) error {
	w.create(min(w.start, protocol.Batch(run).Header().BaseOffset))
	for len(run) > 0 {
		_, n, err := w.log.AppendRun(run, time.Now())
		if err != nil {
			// The error is no damage of the bucket.
			return fmt.Errorf("cannot write the log: %v", err)
		}
		run = run[n:]
	}
	return nil
}

func (w *logWriter) finish() error {
	w.create(w.start)
	return w.log.CreateFirstSegment()
}
