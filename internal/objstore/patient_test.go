package objstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
)

// A flakyStore ends each response after three bytes, and is busy for a while after each.
type flakyStore struct {
	Store
	busyFor   time.Duration
	busyUntil time.Time
	sent      int64
}

func (s *flakyStore) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	if time.Now().Before(s.busyUntil) {
		return nil, 0, errors.New("busy")
	}
	r, size, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, 3))
	s.sent += int64(len(data))
	s.busyUntil = time.Now().Add(s.busyFor)
	return io.NopCloser(bytes.NewReader(data)), size, err
}

func TestPatientDownloadContinuesWhereItEnded(t *testing.T) {
	for busy, want := range map[time.Duration]string{
		time.Minute: "<nil>", time.Hour: "no progress for 2m0s: key: busy",
	} {
		synctest.Test(t, func(t *testing.T) {
			const content = "twenty bytes of text"
			flaky := &flakyStore{Store: Dir{FS: vfs.NewMem(), Root: "/"}, busyFor: busy}
			if err := PutBytes(t.Context(), flaky, "key", []byte(content)); err != nil {
				t.Fatal(err)
			}
			var reason error
			s := Patient(flaky, func(err error) { reason = err })
			data, err := ReadAll(t.Context(), s, "key", 100)
			if err != nil && !strings.HasSuffix(err.Error(), want) ||
				err == nil && (want != "<nil>" || string(data) != content || flaky.sent != 20) {
				t.Errorf("%q after %d bytes: %v", data, flaky.sent, err)
			}
			if reason == nil || reason.Error() != "key: busy" {
				t.Errorf("it has waited for %v", reason)
			}
			flaky.busyUntil = time.Now()
			if _, err := ReadAll(t.Context(), s, "none", 100); DamagedKey(err) != "none" {
				t.Errorf("a missing object: %v", err)
			}
		})
	}
}
