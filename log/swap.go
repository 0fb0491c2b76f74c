package log

import (
	"errors"
	"fmt"
	"os"
	"slices"
)

// replace commits the output and removes the sources. The package comment lists the steps. An error
// before the commit point leaves the log unchanged.
func (r *rewriter) replace() error {
	l := r.list
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	if err := l.dir.writable(); err != nil {
		return err
	}
	segs := *l.segments.Load()
	i := slices.Index(segs, r.sources[0])
	if i < 0 || i+len(r.sources) >= len(segs) ||
		!slices.Equal(segs[i:i+len(r.sources)], r.sources) {
		return fmt.Errorf("%s: [%d, %d): %w", l.dir, r.From, r.To, ErrReplaced)
	}
	if err := r.pace(0); err != nil {
		return err
	}
	if err := r.writeIndexes(); err != nil {
		return err
	}
	if err := l.dir.sync(); err != nil {
		return err
	}
	r.renamed = true
	for _, f := range r.files() {
		if err := f.move(stageSwap); err != nil {
			return err
		}
	}
	if err := l.dir.sync(); err != nil {
		return err
	}
	r.publish()
	if err := r.finishSwap(); err != nil {
		return l.dir.fail("replace segments", err)
	}
	return nil
}

// files returns the files of the output, with the .log last.
func (r *rewriter) files() []*file {
	list := []*file{&r.out.times.file, &r.out.offsets.file, &r.out.data}
	if r.txnFile != nil {
		list = append([]*file{r.txnFile}, list...)
	}
	return list
}

// writeIndexes writes and syncs the indexes and the .txnindex of the output.
func (r *rewriter) writeIndexes() error {
	out := r.out
	out.publish(r.extent)
	// Stale files may exist.
	out.offsets.needsTrim = true
	out.times.needsTrim = true
	if err := out.sealIndexes(); err != nil {
		return err
	}
	out.sinceEntry = 0
	out.synced = true
	if len(r.txnIndex) > 0 {
		r.txnFile = &file{segment: out, ext: ExtTxnIndex}
		r.txnFile.stage.Store(stageCleaned)
		defer r.txnFile.drop()
		h, err := r.txnFile.acquire(os.O_CREATE | os.O_TRUNC)
		if err != nil {
			return err
		}
		_, err = h.WriteAt(r.txnIndex, 0)
		h.release()
		if err != nil {
			return err
		}
	}
	for _, f := range r.files() {
		if f != &out.data {
			if err := f.sync(); err != nil {
				return err
			}
		}
		if err := r.list.dir.fs.SetModTime(f.path(), r.modTime); err != nil {
			return err
		}
	}
	return nil
}

// publish replaces the sources with the output in the segment list.
func (r *rewriter) publish() {
	r.published = true
	r.list.updateSegments(func(segs []*segment) []*segment {
		i := slices.Index(segs, r.sources[0])
		return slices.Concat(segs[:i], []*segment{r.out}, segs[i+len(r.sources):])
	})
	for _, s := range r.sources {
		s.removed.Store(true)
	}
	r.list.dir.bound.Store(nil)
}

// finishSwap removes the source files and renames the output to its final names. Each step is
// durable before the next. After a crash, an old .log therefore never reappears next to the final
// new one, or without its .txnindex.
func (r *rewriter) finishSwap() error {
	d := r.list.dir
	d.markSegmentsDirty()
	var errs []error
	for _, s := range r.sources[1:] {
		errs = append(errs, d.removeIfExists(s.data.path()))
	}
	if r.txnFile == nil {
		errs = append(errs, d.removeIfExists(d.path(r.From, ExtTxnIndex)))
	}
	if err := errors.Join(append(errs, d.sync())...); err != nil {
		return err
	}
	if err := errors.Join(r.out.data.move(stageFinal), d.sync()); err != nil {
		return err
	}
	for _, s := range r.sources[1:] {
		errs = append(errs, d.removeIfExists(s.offsets.path()), d.removeIfExists(s.times.path()),
			d.removeIfExists(d.path(s.base, ExtTxnIndex)))
	}
	for _, f := range r.files() {
		if f != &r.out.data {
			errs = append(errs, f.move(stageFinal))
		}
	}
	for _, s := range r.sources {
		s.drop()
	}
	return errors.Join(append(errs, d.sync())...)
}

// discard removes unpublished output. If it cannot, it fails the log, because recovery could
// mistake the files for a committed rewrite. If the log is closed, the next Open cleans up.
func (r *rewriter) discard() error {
	r.close()
	l := r.list
	if r.out == nil || r.published {
		return nil
	}
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	r.out.removed.Store(true)
	r.out.drop()
	if !r.created || l.dir.writable() != nil {
		return nil
	}
	var errs []error
	for _, suffix := range []string{SuffixSwap, SuffixCleaned} {
		for _, ext := range []string{ExtTxnIndex, ExtTimeIndex, ExtIndex, ExtLog} {
			errs = append(errs, l.dir.removeIfExists(l.dir.path(r.From, ext)+suffix))
		}
		if err := errors.Join(errs...); err != nil {
			return l.dir.fail("cleanup after a failed rewrite", err)
		}
		// A .cleaned file marks the .swap files as uncommitted, so it must outlive them.
		if suffix == SuffixSwap && r.renamed {
			if err := l.dir.sync(); err != nil {
				return err
			}
		}
	}
	return nil
}
