package checkpoint

import (
	"maps"
	"sync"

	"oncelog/logdir"
)

// A Writer serializes the writes of a checkpoint, so that older offsets never overwrite newer ones.
type Writer struct {
	writing sync.Mutex // acquired before mu

	mu    sync.Mutex
	stale map[logdir.Key]bool // removed partitions that the file may still list
}

// Write calls write, which must list the partitions that exist when it is called.
func (w *Writer) Write(write func() error) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	return w.writeLocked(write)
}

// Purge is like Write, but does nothing unless the file may still list the removed partition k.
func (w *Writer) Purge(k logdir.Key, write func() error) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	w.mu.Lock()
	stale := w.stale[k]
	w.mu.Unlock()
	if !stale {
		return nil
	}
	return w.writeLocked(write)
}

// MarkStale records that the file may list the removed partition k.
func (w *Writer) MarkStale(k logdir.Key) { w.addStale(map[logdir.Key]bool{k: true}) }

func (w *Writer) writeLocked(write func() error) error {
	w.mu.Lock()
	stale := w.stale
	w.stale = nil
	w.mu.Unlock()
	err := write()
	if err != nil {
		w.addStale(stale)
	}
	return err
}

// addStale takes ownership of keys.
func (w *Writer) addStale(keys map[logdir.Key]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stale == nil {
		w.stale = keys
		return
	}
	maps.Copy(w.stale, keys)
}
