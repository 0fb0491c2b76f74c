package objstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
)

// A Store holds immutable objects. Keys are paths with slashes. A call that fails may still take
// effect, at any later time. A Store is safe for concurrent use.
type Store interface {
	// Put durably stores an object. It appears whole or not at all.
	Put(ctx context.Context, key string, body *io.SectionReader) error
	// Get returns length bytes from an offset on, or all if length is negative. It also returns
	// their number, which is less if the object is shorter.
	Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, int64, error)
	// List yields the keys below a directory, which ends in a slash. Those of one subdirectory
	// come in few runs, usually one. An error ends the sequence.
	List(ctx context.Context, dir string) iter.Seq2[string, error]
	// Dirs returns the names of the top-level directories.
	Dirs(ctx context.Context) ([]string, error)
	// Delete removes an object if it exists.
	Delete(ctx context.Context, key string) error
}

// MakeDir must precede the first Put into a top-level directory. Only a [Dir] needs it.
func MakeDir(s Store, dir string) error {
	if d, ok := s.(interface{ MakeDir(string) error }); ok {
		return d.MakeDir(dir)
	}
	return nil
}

// Sizes returns the size of each object below a directory. A store with a method of this name takes
// them from its listing.
func Sizes(ctx context.Context, s Store, dir string) (map[string]int64, error) {
	type sizer interface {
		Sizes(ctx context.Context, dir string) (map[string]int64, error)
	}
	if s, ok := s.(sizer); ok {
		return s.Sizes(ctx, dir)
	}
	sizes := map[string]int64{}
	for key, err := range s.List(ctx, dir) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		r, size, err := s.Get(ctx, key, 0, -1)
		if errors.Is(err, ErrMissing) { // It was deleted after the listing.
			continue
		}
		if err != nil {
			return nil, err
		}
		r.Close()
		sizes[key] = size
	}
	return sizes, nil
}

// ListAfter is like Store.List, for the keys that are greater than after. A store with a method of
// this name does not read the others.
func ListAfter(ctx context.Context, s Store, dir, after string) iter.Seq2[string, error] {
	type skipper interface {
		ListAfter(ctx context.Context, dir, after string) iter.Seq2[string, error]
	}
	if s, ok := s.(skipper); ok {
		return s.ListAfter(ctx, dir, after)
	}
	return func(yield func(string, error) bool) {
		s.List(ctx, dir)(func(key string, err error) bool {
			return err == nil && key <= after || yield(key, err)
		})
	}
}

// A Wrapper passes every call on to a store, also those of MakeDir and ListAfter.
type Wrapper struct{ Store }

// MakeDir serves the function of its name.
func (w Wrapper) MakeDir(dir string) error { return MakeDir(w.Store, dir) }

// ListAfter serves the function of its name.
func (w Wrapper) ListAfter(ctx context.Context, dir, after string) iter.Seq2[string, error] {
	return ListAfter(ctx, w.Store, dir, after)
}

// ErrDamaged marks the errors that no retry resolves: an object is missing or not what was stored.
var ErrDamaged = errors.New("the bucket is damaged")

// ErrMissing means that the bucket answers, and has no such object.
var ErrMissing = fmt.Errorf("%w: an object is missing", ErrDamaged)

// A damage is an ErrDamaged about one object.
type damage struct {
	error
	key string
}

func (d damage) Unwrap() error { return d.error }

// Missing returns the ErrMissing of an object.
func Missing(key string) error { return damage{fmt.Errorf("%w: %s", ErrMissing, key), key} }

// Corrupt returns an ErrDamaged about the contents of an object.
func Corrupt(key string, reason any) error {
	return damage{fmt.Errorf("%w: %s is corrupt: %v", ErrDamaged, key, reason), key}
}

// DamagedKey returns the object that err calls missing or corrupt, or "".
func DamagedKey(err error) string {
	d, _ := errors.AsType[damage](err)
	return d.key
}

// Exists reports whether an object exists. Unlike a listing, the answer is never out of date.
func Exists(ctx context.Context, s Store, key string) (bool, error) {
	r, _, err := s.Get(ctx, key, 0, 1)
	if errors.Is(err, ErrMissing) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, r.Close()
}

// PutBytes stores data as an object.
func PutBytes(ctx context.Context, s Store, key string, data []byte) error {
	return s.Put(ctx, key, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
}

// GetRange is like Store.Get, but a short object is an error.
func GetRange(
	ctx context.Context, s Store, key string, offset, length int64,
) (io.ReadCloser, error) {
	r, size, err := s.Get(ctx, key, offset, length)
	if err == nil && size != length {
		r.Close()
		return nil, Corrupt(key, fmt.Sprintf("it has %d bytes at %d, not %d", size, offset, length))
	}
	return r, err
}

// ReadAt fills p with the bytes of an object from an offset on.
func ReadAt(ctx context.Context, s Store, key string, p []byte, offset int64) error {
	r, err := GetRange(ctx, s, key, offset, int64(len(p)))
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.ReadFull(r, p); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// ReadAll returns an object of at most limit bytes.
func ReadAll(ctx context.Context, s Store, key string, limit int64) ([]byte, error) {
	r, size, err := s.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if size < 0 || size > limit {
		return nil, Corrupt(key, fmt.Sprintf("it has %d bytes", size))
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return data, nil
}

// ErrLasting marks the errors that only an operator can resolve, although the object is intact.
var ErrLasting = errors.New("the object cannot be read")

// IsLasting reports whether err is an ErrDamaged or an ErrLasting.
func IsLasting(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, ErrLasting) }
