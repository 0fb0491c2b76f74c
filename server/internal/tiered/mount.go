package tiered

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"strings"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
)

// A mount is a directory that may turn into an empty one between two checks of the token, when its
// file system is unmounted. Nothing is written to that one, and nothing is missing from it.
type mount struct {
	objstore.Dir
	home func() bucket.Home
}

// check returns an error unless the directory has a token, or key belongs to the tokens.
func (m mount) check(ctx context.Context, key string) error {
	tokens := m.home().Tokens()
	if strings.HasPrefix(key, tokens) {
		return nil
	}
	for _, err := range m.Dir.List(ctx, tokens) {
		return err
	}
	return errOtherBucket
}

func (m mount) Put(ctx context.Context, key string, body *io.SectionReader) error {
	if err := m.check(ctx, key); err != nil {
		return err
	}
	return m.Dir.Put(ctx, key, body)
}

func (m mount) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	r, size, err := m.Dir.Get(ctx, key, offset, length)
	if errors.Is(err, objstore.ErrMissing) {
		err = cmp.Or(m.check(ctx, key), err)
	}
	return r, size, err
}

func (m mount) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range m.Dir.List(ctx, dir) {
			if !yield(key, err) || err != nil {
				return
			}
		}
		if err := m.check(ctx, dir); err != nil {
			yield("", err)
		}
	}
}
