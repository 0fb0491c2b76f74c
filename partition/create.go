package partition

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/idempotence"
	"oncelog/log"
	"oncelog/logdir"
)

// Create creates a replica, or returns the existing one. It retries loading a replica that failed
// to load on a full disk. A replica with the same name but another topic ID becomes a stray.
//
// A new replica is usable immediately. Its files are created in the background and made durable
// before the first append.
func (s *LogDir) Create(
	topic string, id [16]byte, index int32, cfg *config.Topic, now time.Time,
) (*Partition, error) {
	s.changeMu.Lock()
	defer s.changeMu.Unlock()
	if p := s.Get(topic, index); p != nil {
		if p.id == id {
			if p.retryLoad {
				return s.reload(p, cfg, now), nil
			}
			return p, nil
		}
		if p.id.IsZero() {
			named, err := s.restoreMetadata(p, id, cfg, now)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
			}
			return named, nil
		}
		if err := s.retire(p, logdir.StraySuffix); err != nil {
			return nil, err
		}
	}
	key := logdir.Key{Topic: topic, Index: index}
	if err := s.makeWay(key); err != nil {
		return nil, fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
	}
	p := s.newPartition(key, id, cfg)
	p.log = log.New(s.env.fsys, p.dir, p.logOptions(), 0, now)
	_ = p.producers.open(nil, -1) // without files, neither this nor install can fail
	// There is no producer state to load, so readers need not wait for mu while the files are
	// created.
	_ = p.producers.install(idempotence.New(), 0)
	s.register(p)
	s.env.createPool.Add(p.createFiles)
	return p, nil
}

// createFiles creates the partition's files, unless it has been removed in the meantime.
func (p *Partition) createFiles() {
	var err error
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Err() != nil {
		return
	}
	if err := p.mu.dir.create(&p.storage); err != nil {
		_ = p.storageErrorLocked(err) // on a full disk, the first append retries
	}
}

// syncNewFilesLocked makes the directory and partition.metadata durable before the first append.
func (p *Partition) syncNewFilesLocked() error {
	if p.mu.dir.durable {
		return nil
	}
	if err := p.mu.dir.create(&p.storage); err != nil {
		return p.storageErrorLocked(err)
	}
	if err := logdir.SyncTopicID(p.env.fsys, p.dir, p.id); err != nil {
		return p.storageErrorLocked(err)
	}
	err := p.env.fsys.SyncDir(p.dir)
	if err == nil {
		err = p.env.dirSync.sync(p.mu.dir.change)
	}
	if err != nil {
		return p.fail(err)
	}
	p.mu.dir.durable = true
	return nil
}

// dirState tracks the lazy creation of a partition's directory. It is guarded by Partition.mu.
type dirState struct {
	change  int64 // the dirSync change that created the directory
	created bool  // the directory and partition.metadata exist
	durable bool  // both are durable
}

// create creates the directory, partition.metadata and the first segment, once.
func (d *dirState) create(f *storage) error {
	if d.created {
		return nil
	}
	if err := f.renamePredecessor(); err != nil {
		return err
	}
	if err := f.env.fsys.MkdirAll(f.dir, 0o755); err != nil {
		return err
	}
	if err := logdir.WriteTopicID(f.env.fsys, f.dir, f.id); err != nil {
		return err
	}
	if err := f.log.CreateFirstSegment(); err != nil {
		return err
	}
	d.created = true
	d.change = f.env.dirSync.changed()
	return nil
}

// renamePredecessor renames a leftover directory of an earlier partition with the same name to a
// stray, so that its records do not appear in this one.
func (f *storage) renamePredecessor() error {
	id, err := logdir.ReadTopicID(f.env.fsys, f.dir)
	switch {
	case isNotExist(err), errors.Is(err, logdir.ErrMetadata), err == nil && id == f.id:
		// An interrupted creation leaves no records. If there are any, CreateFirstSegment fails.
		return nil
	case err != nil:
		return err
	}
	renamed := f.suffixedName(logdir.StraySuffix)
	if err := f.env.fsys.Rename(f.dir, filepath.Join(filepath.Dir(f.dir), renamed)); err != nil {
		return err
	}
	f.logger().Warn("renamed the directory of an earlier partition", "dir", renamed)
	return nil
}
