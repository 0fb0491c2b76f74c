package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

const keyPrefix = "k" // bbolt has no empty keys

var (
	bucketName = []byte("table1")
	stateKey   = []byte("state")
)

// Disk is a [Table] in a bbolt file.
//
// It writes without fsync, which survives the death of the process but not that of the kernel.
// Therefore a marker file names the current boot while the table is open, and a table whose marker
// names another boot is discarded.
type Disk struct {
	path  string
	db    *bbolt.DB // nil after a failed Reset
	state diskState
}

type diskState struct {
	Position
	Size
}

// OpenDisk opens or creates the table at path. A damaged table is replaced with an empty one.
func OpenDisk(path string) (*Disk, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	d := &Disk{path: path}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // empty on other systems
	marked, err := os.ReadFile(d.marker())
	if !errors.Is(err, fs.ErrNotExist) && (len(boot) == 0 || !bytes.Equal(marked, boot)) {
		if err := os.RemoveAll(path); err != nil {
			return nil, err
		}
	}
	if err := d.mark(boot); err != nil {
		return nil, err
	}
	err = d.open()
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%s is in use; give each process its own Options.Dir", path)
	}
	if err != nil {
		err = d.Reset()
	}
	return d, err
}

func (d *Disk) marker() string { return d.path + ".open" }

// mark creates the marker durably. Its content need not be durable: an empty one names no boot.
func (d *Disk) mark(boot []byte) error {
	if err := os.WriteFile(d.marker(), boot, 0o600); err != nil || runtime.GOOS == "windows" {
		return err
	}
	dir, err := os.Open(filepath.Dir(d.path))
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}

func (d *Disk) open() error {
	err := guard(func() (err error) {
		d.db, err = bbolt.Open(d.path, 0o600, &bbolt.Options{
			Timeout: time.Millisecond, NoSync: true, NoGrowSync: true,
			FreelistType: bbolt.FreelistMapType,
		})
		return err
	})
	if err != nil {
		return err
	}
	return d.view(func(b *bbolt.Bucket) error {
		state, err := unseal(stateKey, b.Get(stateKey))
		return cmp.Or(err, json.Unmarshal(state, &d.state))
	})
}

// guard calls f. bbolt panics or faults on a damaged file, and guard reports both as ErrDamaged.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, value)
		}
	}()
	return f()
}

// view calls f unless the table has never been written.
func (d *Disk) view(f func(*bbolt.Bucket) error) error {
	return guard(func() error {
		return d.db.View(func(tx *bbolt.Tx) error {
			if b := tx.Bucket(bucketName); b != nil {
				return f(b)
			}
			return nil
		})
	})
}

func checksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

func seal(key, value []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clip(value), checksum(key, value))
}

func intact(key, stored []byte) bool {
	end := len(stored) - crc32.Size
	return end >= 0 && checksum(key, stored[:end]) == binary.BigEndian.Uint32(stored[end:])
}

// unseal verifies a stored value and returns a copy of it.
func unseal(key, stored []byte) ([]byte, error) {
	if !intact(key, stored) {
		return nil, fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	return bytes.Clone(stored[:len(stored)-crc32.Size]), nil
}

func get(b *bbolt.Bucket, key []byte) ([]byte, error) {
	if stored := b.Get(key); stored != nil {
		return unseal(key, stored)
	}
	return nil, nil
}

// checkGap verifies the entries on both sides of the place for key, so that a damaged key is not
// mistaken for an absent one. It returns the first key that is not less; stateKey sorts last.
func checkGap(b *bbolt.Bucket, key []byte) (after []byte, _ error) {
	c := b.Cursor()
	after, stored := c.Seek(key)
	ok := bytes.Compare(after, key) >= 0 && intact(after, stored)
	if before, stored := c.Prev(); before != nil {
		ok = ok && bytes.Compare(before, key) < 0 && intact(before, stored)
	}
	if !ok {
		return nil, fmt.Errorf("%w: bad entry next to a key", ErrDamaged)
	}
	return after, nil
}

func (d *Disk) Get(key string) (value []byte, err error) {
	err = d.view(func(b *bbolt.Bucket) (err error) {
		key := []byte(keyPrefix + key)
		value, err = get(b, key)
		if value != nil || err != nil {
			return err
		}
		after, err := checkGap(b, key)
		if bytes.Equal(after, key) {
			return fmt.Errorf("%w: bad branch key", ErrDamaged)
		}
		return err
	})
	return value, err
}

// Ascend reads in pages, so that yield runs outside of guard and may panic.
func (d *Disk) Ascend(s Span, yield func(string, []byte) bool) error {
	const pageSize = 32
	within := func(key []byte) bool {
		rest, ok := bytes.CutPrefix(key, []byte(keyPrefix))
		return ok && s.Reaches(string(rest))
	}
	for from := s.From; ; {
		var page []Change
		err := d.view(func(b *bbolt.Bucket) error {
			c := b.Cursor()
			k, v := c.Seek([]byte(keyPrefix + from))
			for ; len(page) < pageSize && within(k); k, v = c.Next() {
				value, err := unseal(k, v)
				if err != nil {
					return err
				}
				page = append(page, Change{string(k[len(keyPrefix):]), value})
			}
			_, err := checkGap(b, []byte(keyPrefix+from))
			return err
		})
		if err != nil || len(page) == 0 {
			return err
		}
		for _, entry := range page {
			if !yield(entry.Key, entry.Value) {
				return nil
			}
		}
		from = page[len(page)-1].Key + "\x00"
	}
}

func (d *Disk) Apply(changes []Change, p Position) error {
	// bbolt splits nodes only at commit, so unordered inserts take quadratic time.
	changes = slices.SortedStableFunc(slices.Values(changes), func(a, b Change) int {
		return strings.Compare(a.Key, b.Key)
	})
	state := diskState{p, d.state.Size}
	err := guard(func() error {
		return d.db.Update(func(tx *bbolt.Tx) error { return write(tx, changes, &state) })
	})
	if err == nil {
		d.state = state
	}
	return err
}

func write(tx *bbolt.Tx, changes []Change, state *diskState) error {
	b, err := tx.CreateBucketIfNotExists(bucketName)
	if err != nil {
		return err
	}
	for _, c := range changes {
		key := []byte(keyPrefix + c.Key)
		old, err := get(b, key)
		if err != nil {
			return err
		}
		state.replace(c.Key, old, c.Value)
		if c.Value == nil {
			err = b.Delete(key)
		} else {
			err = b.Put(key, seal(key, c.Value))
		}
		if err != nil {
			return err
		}
	}
	encoded, err := json.Marshal(state)
	return cmp.Or(err, b.Put(stateKey, seal(stateKey, encoded)))
}

func (d *Disk) State() (Position, Size) { return d.state.Position, d.state.Size }

func (d *Disk) Reset() error {
	if d.db != nil {
		d.db.Close()
	}
	d.db = nil
	d.state = diskState{}
	if err := os.RemoveAll(d.path); err != nil {
		return err
	}
	return d.open()
}

// Close makes the table durable and closes it.
func (d *Disk) Close() error {
	if d.db == nil {
		return nil
	}
	if err := cmp.Or(d.db.Sync(), d.db.Close()); err != nil {
		os.Remove(d.path)
		return err
	}
	return os.Remove(d.marker())
}
