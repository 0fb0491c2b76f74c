package objstore

import (
	"bytes"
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
	// List yields the keys below a directory, which ends in a slash. Those of one subdirectory come
	// in few runs, usually one. An error ends the sequence.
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

// ErrDamaged marks the errors that no retry resolves: an object is missing or not what was stored.
var ErrDamaged = errors.New("the bucket is damaged")

// ErrMissing means that the bucket answers, and has no such object.
var ErrMissing = fmt.Errorf("%w: an object is missing", ErrDamaged)

// Corrupt returns an ErrDamaged about the contents of an object.
func Corrupt(key string, reason any) error {
	return fmt.Errorf("%w: %s is corrupt: %v", ErrDamaged, key, reason)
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
