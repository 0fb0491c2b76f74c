package bucket

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"oncelog/internal/objstore"
	"oncelog/protocol"
)

// An interrupted store calls before ahead of the first read in a history.
type interrupted struct {
	objstore.Store
	history History
	before  func()
}

func (s *interrupted) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	if before := s.before; before != nil && s.history.Owns(key) {
		s.before = nil
		before()
	}
	return s.Store.Get(ctx, key, offset, length)
}

// expireAll writes backups until all earlier ones have expired.
func (w *writer) expireAll() {
	for range 70 {
		w.backUp(noon.Add(time.Duration(w.number)*time.Minute), true, nil)
	}
	_, err := Collect(w.t.Context(), w.store, w.State, w.retention, func(string) {})
	must(w.t, err)
}

func TestExpiryAfterTheListingIsNoDamage(t *testing.T) {
	for name, expires := range map[string]bool{"expired": true, "lost": false} {
		t.Run(name, func(t *testing.T) {
			w := newWriter(t, newStore(), "c", "")
			first := w.backUp(noon, true, addTopic("t", 1))
			state := w.State
			change := w.expireAll
			if !expires {
				change = func() { must(t, w.store.Delete(t.Context(), first.Key)) }
			}
			c := newCollector(&interrupted{w.store, w.History, change})
			c.candidates[LogID{Topic: protocol.UUID{2}}] = []string{"garbage"}
			stale, err := List(t.Context(), w.store, w.History)
			must(t, err)

			must(t, c.sweep(t.Context(), w.History))
			if got := c.result(); (got.Blocked == nil) != expires || (got.Deleted > 0) != expires {
				t.Errorf("deleted %d objects: %v", got.Deleted, got.Blocked)
			}
			found, err := stale.FindTopic(t.Context(), w.store, "t", nil)
			if (err == nil) != expires || (len(found) > 0) != expires {
				t.Errorf("found %v: %v", found, err)
			}
			err = Backup{first.Key, noon}.CheckExpiry(t.Context(), w.store)
			if errors.Is(err, ErrExpired) != expires {
				t.Errorf("the check returns %v", err)
			}
			if expired, err := state.HasExpired(t.Context(), w.store); expired != expires {
				t.Errorf("the state has expired: %v, %v", expired, err)
			}
		})
	}
}
