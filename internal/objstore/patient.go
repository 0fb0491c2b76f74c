package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// patience is how long a download may go without progress.
	patience = 2 * time.Minute
	minPause = 50 * time.Millisecond
	maxPause = 5 * time.Second
)

// Patient returns s with downloads that continue where a response has ended. waiting receives each
// error after which it pauses, and may be called concurrently.
func Patient(s Store, waiting func(error)) Store { return patientStore{Wrapper{s}, waiting} }

type patientStore struct {
	Wrapper
	waiting func(error)
}

func (s patientStore) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	d := &download{store: s, ctx: ctx, key: key, offset: offset, progressed: time.Now()}
	for {
		var err error
		d.body, d.left, err = s.Store.Get(ctx, key, offset, length)
		if err == nil {
			return d, d.left, nil
		}
		if err := d.pause(err); err != nil {
			return nil, 0, err
		}
	}
}

// A download is the rest of one range.
type download struct {
	store        patientStore
	ctx          context.Context
	key          string
	offset, left int64
	body         io.ReadCloser // nil after a failure
	progressed   time.Time
	failures     int // since then
}

// pause returns nil if another attempt is due after err.
func (d *download) pause(err error) error {
	if errors.Is(err, ErrDamaged) || errors.Is(err, ErrLasting) || d.ctx.Err() != nil {
		return err
	}
	err = fmt.Errorf("%s: %w", d.key, err)
	if time.Since(d.progressed) >= patience {
		return fmt.Errorf("no progress for %v: %w", patience, err)
	}
	d.failures++
	if d.failures == 1 {
		return nil
	}
	d.store.waiting(err)
	select {
	case <-time.After(min(minPause<<min(d.failures, 16), maxPause)):
		return nil
	case <-d.ctx.Done():
		return err
	}
}

func (d *download) Read(p []byte) (int, error) {
	for d.left > 0 && len(p) > 0 {
		n, err := d.readOnce(p[:min(int64(len(p)), d.left)])
		if n > 0 {
			d.offset += int64(n)
			d.left -= int64(n)
			d.progressed = time.Now()
			d.failures = 0
			return n, nil
		}
		if err := d.pause(err); err != nil {
			return 0, err
		}
	}
	if d.left > 0 {
		return 0, nil
	}
	return 0, io.EOF
}

// readOnce returns either bytes or an error.
func (d *download) readOnce(p []byte) (n int, err error) {
	if d.body == nil {
		body, err := GetRange(d.ctx, d.store.Store, d.key, d.offset, d.left)
		if err != nil {
			return 0, err
		}
		d.body = body
	}
	n, err = io.ReadAtLeast(d.body, p, 1)
	if err != nil {
		_ = d.Close() // the response has failed already
	}
	return n, err
}

func (d *download) Close() error {
	if d.body == nil {
		return nil
	}
	body := d.body
	d.body = nil
	return body.Close()
}
