package handover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"oncelog/internal/vfs"
)

const maxRefusalBytes = 1 << 20

// ErrUnchanged is the error of a restart that the broker has refused.
var ErrUnchanged = errors.New("the broker continues unchanged")

// A Request asks a broker in another process to restart in place.
type Request struct {
	FS          vfs.FS
	RefusalFile string // where the broker writes why it does not
	Send        func() error
	Alive       func() error // fails once the process has ended
	Done        func() bool
}

// Await sends the request, and waits for its outcome.
func (r Request) Await(ctx context.Context) error {
	_ = r.FS.Remove(r.RefusalFile)
	if err := r.Send(); err != nil {
		return err
	}
	for tick := time.Tick(20 * time.Millisecond); !r.Done(); <-tick {
		reason, err := vfs.ReadFile(r.FS, r.RefusalFile, maxRefusalBytes)
		switch {
		case err == nil:
			return fmt.Errorf("%w: %s", ErrUnchanged, reason)
		case r.Alive() != nil:
			return errors.New("the broker has stopped: see its log")
		case ctx.Err() != nil:
			return errors.New("the broker has not restarted yet: see its log; " +
				"an earlier release has to be stopped and started")
		}
	}
	return nil
}
