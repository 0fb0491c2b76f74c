package table

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

const (
	snapshotMagic = "oncelog table 1\n"
	tempSuffix    = ".*.tmp"
)

// Save replaces the snapshot at path. It does not sync: a file that a power failure tears fails its
// checksum.
func (m *Memory) Save(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	// A lane and a view of its table may save at the same time.
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+tempSuffix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := cmp.Or(m.encode(f), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func (m *Memory) encode(to io.Writer) error {
	position, err := json.Marshal(m.position)
	if err != nil {
		return err
	}
	sum := crc32.New(castagnoli)
	w := bufio.NewWriterSize(io.MultiWriter(to, sum), 64<<10)
	w.Write(appendField([]byte(snapshotMagic), position))
	m.pages.Scan(func(_ string, p page) bool {
		_, err := w.Write(p)
		return err == nil
	})
	if err := w.Flush(); err != nil {
		return err
	}
	_, err = to.Write(sum.Sum(nil))
	return err
}

// Load reads the snapshot at path, and removes the files of saves that a crash interrupted.
func Load(path string) (*Memory, error) {
	dir := filepath.Dir(path)
	leftovers, _ := fs.Glob(os.DirFS(dir), filepath.Base(path)+tempSuffix)
	for _, name := range leftovers {
		os.Remove(filepath.Join(dir, name))
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	end := len(data) - crc32.Size
	if end < 0 || crc32.Checksum(data[:end], castagnoli) != binary.BigEndian.Uint32(data[end:]) {
		return nil, fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	return decodeSnapshot(data[:end])
}

func decodeSnapshot(data []byte) (*Memory, error) {
	data, ok := bytes.CutPrefix(data, []byte(snapshotMagic))
	position, data := cutField(data)
	m := new(Memory)
	if !ok || json.Unmarshal(position, &m.position) != nil {
		return nil, fmt.Errorf("%w: unknown format", ErrDamaged)
	}
	var previous []byte
	for rest := page(data); len(rest) > 0; {
		n := 0
		for n < len(rest) {
			key, value, end := rest.entry(n)
			if value == nil || previous != nil && bytes.Compare(previous, key) >= 0 {
				return nil, fmt.Errorf("%w: entry is incomplete or out of order", ErrDamaged)
			}
			if n > 0 && end > maxPageBytes {
				break
			}
			m.size.replace(string(key), nil, value)
			previous = key
			n = end
		}
		// Copy the page, so that it does not keep the whole file in memory.
		m.pages.Load(rest.firstKey(), bytes.Clone(rest[:n]))
		rest = rest[n:]
	}
	return m, nil
}
