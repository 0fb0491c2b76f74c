package log

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// removeCleaned rolls back an uncommitted compaction. It removes the .swap files at or above the
// lowest .cleaned file (KAFKA-6264), and then the .cleaned files.
func (o *opener) removeCleaned(entries []fs.DirEntry) error {
	if o.cleaned < 0 {
		return nil
	}
	for _, suffix := range []string{SuffixSwap, SuffixCleaned} {
		for _, e := range entries {
			base, ext, ok := ParseFileName(e.Name())
			if !ok || !strings.HasSuffix(ext, suffix) || base < o.cleaned {
				continue
			}
			if err := o.dir.fs.Remove(filepath.Join(o.dir.name, e.Name())); err != nil {
				return err
			}
			o.swaps = slices.DeleteFunc(o.swaps, func(name string) bool { return name == e.Name() })
		}
		if err := o.dir.sync(); err != nil {
			return err
		}
	}
	o.report.Forgotten = true
	return nil
}

// finishSwaps completes a committed compaction. The .swap files replace every segment whose base is
// in their offset range. The steps match rewriter.finishSwap.
func (o *opener) finishSwaps(entries []fs.DirEntry) error {
	if len(o.swaps) == 0 {
		return nil
	}
	o.report.Swapped = true
	from, to, err := o.swapRange()
	if err == nil {
		err = o.dir.sync()
	}
	if err != nil {
		return err
	}
	ready := func(base int64, ext string) bool {
		return slices.Contains(o.swaps, FileName(base, ext)+SuffixSwap)
	}
	remove := func(which func(base int64, ext string) bool) error {
		for _, e := range entries {
			base, ext, ok := ParseFileName(e.Name())
			if ok && isSegmentExt(ext) && base >= from && base < to && which(base, ext) {
				if err := o.dir.removeIfExists(filepath.Join(o.dir.name, e.Name())); err != nil {
					return err
				}
			}
		}
		return nil
	}
	rename := func(logs bool) error {
		for _, name := range o.swaps {
			if logs != strings.HasSuffix(name, ExtLog+SuffixSwap) {
				continue
			}
			path := filepath.Join(o.dir.name, name)
			if err := o.dir.fs.Rename(path, strings.TrimSuffix(path, SuffixSwap)); err != nil {
				return err
			}
		}
		return nil
	}
	for _, step := range []func() error{
		func() error {
			return remove(func(base int64, ext string) bool {
				return (ext == ExtLog || ready(base, ExtLog)) && !ready(base, ext)
			})
		},
		func() error { return rename(true) },
		func() error {
			err := remove(func(base int64, ext string) bool {
				return ext != ExtLog && !ready(base, ExtLog)
			})
			return errors.Join(err, rename(false))
		},
	} {
		if err := errors.Join(step(), o.dir.sync()); err != nil {
			return err
		}
	}
	return nil
}

// swapRange returns the offset range that the .log.swap files cover.
func (o *opener) swapRange() (from, to int64, err error) {
	for _, name := range o.swaps {
		base, ext, _ := ParseFileName(name)
		if ext != ExtLog+SuffixSwap {
			continue
		}
		next, err := o.nextOffset(filepath.Join(o.dir.name, name), base)
		if err != nil {
			return 0, 0, err
		}
		if to == 0 || base < from {
			from = base
		}
		to = max(to, next, base+1)
	}
	return from, to, nil
}

// nextOffset returns the offset after the last complete batch of a file, or base if it has none.
func (o *opener) nextOffset(name string, base int64) (int64, error) {
	f, err := o.dir.fs.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: f, end: st.Size(), buf: block[:]}
	next := base
	for {
		h, _, err := w.next()
		if err == io.EOF || err == errPartial || errors.Is(err, ErrCorrupt) {
			return next, nil
		}
		if err != nil {
			return 0, err
		}
		next = h.LastOffset() + 1
	}
}
