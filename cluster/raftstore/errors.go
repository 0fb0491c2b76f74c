package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime/debug"
	"strings"
	"syscall"
)

// ErrCorrupt is wrapped by every error that reports invalid stored data.
var ErrCorrupt = errors.New("corrupt metadata")

// RepairAdvice is appended to every error that a metadata repair resolves.
const RepairAdvice = `run "oncelog repair" with the broker's settings (--config, --set) to ` +
	"rebuild the metadata and keep all records"

// DamageError reports a damaged or missing file that prevents reading the complete metadata.
type DamageError struct {
	File string
	Err  error
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%s: %v; %s", e.File, e.Err, RepairAdvice)
}

func (e *DamageError) Unwrap() error { return e.Err }

// isDamage distinguishes bad content and bad sectors from errors such as a missing permission.
func isDamage(err error) bool { return errors.Is(err, ErrCorrupt) || errors.Is(err, syscall.EIO) }

// wrapDamage returns a DamageError for file if err indicates damage, and err otherwise.
func wrapDamage(file string, err error) error {
	if isDamage(err) {
		return &DamageError{file, err}
	}
	return err
}

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// isDiskFull reports whether err indicates a lack of space. Such a failure leaves the file intact.
func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		errors.Is(err, syscall.EFBIG)
}

// fileError adds the file's name to an error of bbolt, and restores the errno that bbolt reduces to
// text when it grows the file.
func fileError(name string, err error) error {
	if _, named := errors.AsType[*fs.PathError](err); err == nil || named {
		return err
	}
	errnos := []syscall.Errno{
		syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EIO, syscall.EROFS, syscall.EPERM,
		syscall.EACCES,
	}
	for _, errno := range errnos {
		if strings.HasSuffix(err.Error(), ": "+errno.Error()) {
			return &fs.PathError{Op: "grow", Path: name, Err: errno}
		}
	}
	if errors.Is(err, ErrCorrupt) {
		return wrapDamage(name, err)
	}
	return fmt.Errorf("%s: %w", name, err)
}

// catchFaults calls read and converts a panic or memory fault, which a damaged page can cause in
// bbolt, into an error.
func catchFaults(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if v := recover(); v != nil {
			err = corruptf("%v", v)
		}
	}()
	return read()
}
