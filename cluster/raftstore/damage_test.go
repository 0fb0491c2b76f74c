package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"oncelog/internal/testenv"
)

const sampleEntries = 80

// sampleFile returns a store file whose log spans several pages, including an overflow page. Its
// free pages hold earlier versions of the tree.
func sampleFile(t testing.TB) []byte {
	name := filepath.Join(t.TempDir(), storeFile)
	s := mustOpenStore(t, name, true)
	s.db.NoSync = true
	noError(t, s.SetUint64([]byte(keyTerm), 3))
	for _, l := range entries(1, sampleEntries) {
		l.Data = bytes.Repeat(l.Data, 12)
		if l.Index == 50 {
			l.Data = bytes.Repeat(l.Data, 50)
		}
		noError(t, s.StoreLog(l))
	}
	noError(t, s.Close())
	data := fileContent(t, name)
	f := pagesOf(t, data)
	return data[:int64(f.meta.pages())*f.pageSize]
}

// dirWith returns a new directory whose store file holds data.
func dirWith(t *testing.T, data []byte) string {
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, storeFile), data, 0o644))
	return dir
}

// counter is a StateMachine that counts commands.
type counter struct{ commands int }

func (c *counter) Restore(r io.ReadCloser) error { return r.Close() }
func (c *counter) Apply(*raft.Log) any {
	c.commands++
	return nil
}
func (c *counter) Err() error { return nil }

// reopen reports whether Open accepts dir. It checks that Replay agrees, and that an accepted store
// has all its entries and remains intact after an append.
func reopen(t *testing.T, dir string, want int) bool {
	t.Helper()
	var before, after counter
	_, replayErr := Replay(dir, &before)
	s, err := Open(dir, discard, hclog.NewNullLogger())
	if _, ok := errors.AsType[*DamageError](err); ok && fmt.Sprint(replayErr) == err.Error() {
		return false
	}
	noError(t, errors.Join(err, replayErr))
	noError(t, errors.Join(s.StoreLogs(entries(s.last+1, s.last+1)), s.Close()))
	warnings, err := Replay(dir, &after)
	if err != nil || len(warnings) > 0 || before.commands != want || after.commands != want+1 {
		t.Fatalf("%d entries, want %d; after an append %d, %v, %v",
			before.commands, want, after.commands, warnings, err)
	}
	return true
}

func pagesOf(t testing.TB, data []byte) *pageFile {
	f := &pageFile{r: bytes.NewReader(data), size: int64(len(data))}
	noError(t, f.readMeta())
	return f
}

// structureBits returns the positions of bits that no entry checksum covers: the header and first
// element of each leaf, and all used bytes of the other pages.
func structureBits(t *testing.T, data []byte) (bits []int) {
	f := pagesOf(t, data)
	_, err := f.verify(nil)
	noError(t, err)
	for id := range f.meta.pages() {
		p, err := f.page(id)
		if err != nil || !f.seen[id] {
			continue
		}
		size := pageHeaderSize + elementSize
		if p.flags() != leafPage || id == f.meta.root() {
			size = len(bytes.TrimRight(p, "\x00"))
		}
		for bit := range 8 * size {
			bits = append(bits, 8*int(id)*int(f.pageSize)+bit)
		}
	}
	return bits
}

// TestNoFlipShortensTheLog flips the bits of the tree's structure one at a time.
func TestNoFlipShortensTheLog(t *testing.T) {
	data := sampleFile(t)
	good, err := pagesOf(t, data).verify(nil)
	noError(t, err)
	bits := structureBits(t, data)
	for i := 0; i < len(bits); i += testenv.Size(13, 1) {
		bit := bits[i]
		data[bit/8] ^= 1 << (bit % 8)
		s, err := pagesOf(t, data).verify(nil)
		if err == nil && (s.first != good.first || s.last != sampleEntries) ||
			err != nil && !isDamage(err) {
			t.Fatalf("bit %d: entries %d to %d, %v", bit, s.first, s.last, err)
		}
		data[bit/8] ^= 1 << (bit % 8)
	}
}

// After a flip in the tree's structure, the store opens intact or Salvage reports any loss.
func TestStructureFlipIsRepairedOrSalvaged(t *testing.T) {
	good := sampleFile(t)
	bits := structureBits(t, good)
	rng := rand.New(rand.NewPCG(1, 0))
	for range testenv.Size(4, 60) {
		data := bytes.Clone(good)
		bit := bits[rng.IntN(len(bits))]
		data[bit/8] ^= 1 << (bit % 8)
		dir := dirWith(t, data)
		if reopen(t, dir, sampleEntries) {
			continue
		}
		if bit/8 < 2*os.Getpagesize() {
			t.Errorf("bit %d of a meta page was not corrected", bit)
		}
		commands, complete, err := Salvage(dir, new(counter))
		if err != nil || len(commands) == 0 || complete && len(commands) != sampleEntries {
			t.Errorf("bit %d: salvaged %d, complete: %t, %v", bit, len(commands), complete, err)
		}
	}
}

// logRootRef returns the bytes of data that hold the id of the log bucket's root page.
func logRootRef(t *testing.T, data []byte) []byte {
	f := pagesOf(t, data)
	buckets, err := f.buckets()
	noError(t, err)
	return data[int(f.meta.root())*int(f.pageSize)+buckets["log"].at+len("log"):][:8]
}

// TestStalePageIsDetected points the log bucket at each page in turn, including its earlier roots.
func TestStalePageIsDetected(t *testing.T) {
	data := sampleFile(t)
	f := pagesOf(t, data)
	ref := logRootRef(t, data)
	root, err := f.page(native.Uint64(ref))
	noError(t, err)
	for id := range f.meta.pages() + 2 {
		native.PutUint64(ref, id)
		// bbolt reuses pages, so an earlier root can equal the current one except for its id.
		p, err := f.page(id)
		current := err == nil && bytes.Equal(p[8:], root[8:])
		if s, err := f.verify(nil); (err == nil) != current {
			t.Errorf("page %d: entries %d to %d, %v", id, s.first, s.last, err)
		}
	}
}

// Older releases wrote no seal. In their files, entries that a stale root hides are rolled forward.
func TestStalePageWithoutSealLosesNothing(t *testing.T) {
	data := bytes.ReplaceAll(sampleFile(t), []byte(keySeal), []byte("Absent"))
	ref := logRootRef(t, data)
	opened := 0
	for id := range pagesOf(t, data).meta.pages() {
		native.PutUint64(ref, id)
		if reopen(t, dirWith(t, data), sampleEntries) {
			opened++
		}
	}
	if opened < 2 {
		t.Error("no stale page was rolled forward")
	}
}

// An older release appends entries without updating the seal.
func TestOutdatedSealIsIgnored(t *testing.T) {
	dir := dirWith(t, sampleFile(t))
	s := mustOpenStore(t, filepath.Join(dir, storeFile), true)
	l := entries(s.last+1, s.last+1)[0]
	noError(t, s.db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketLog).Put(logKey(l.Index), encodeLog(l))
	}))
	noError(t, s.Close())
	if !reopen(t, dir, sampleEntries+1) {
		t.Error("the store counts as damaged")
	}
}

// TestIntactStoresAreAccepted guards against checks that are stricter than bbolt, on deep trees
// too.
func TestIntactStoresAreAccepted(t *testing.T) {
	s := mustOpenStore(t, filepath.Join(t.TempDir(), storeFile), true)
	defer s.Close()
	s.db.NoSync = true
	rng := rand.New(rand.NewPCG(1, 2))
	for step := range testenv.Size(15, 150) {
		at := s.first + rng.Uint64N(s.last-s.first+1)
		switch rng.IntN(6) {
		case 0:
			noError(t, s.DeleteRange(s.first, at))
		case 1:
			noError(t, s.DeleteRange(at, s.last))
		default:
			logs := entries(s.last+1, s.last+1+rng.Uint64N(400))
			for _, l := range logs {
				l.Data = make([]byte, rng.IntN(1<<rng.IntN(14)))
			}
			noError(t, s.StoreLogs(logs))
		}
		got, err := verifyStore(s.file, nil)
		if err != nil || got.first != s.first || got.last != s.last {
			t.Fatalf("step %d: entries %d to %d, want %s: %v",
				step, got.first, got.last, bounds(t, s), err)
		}
	}
}

func TestDamageWhileOpenFailsStore(t *testing.T) {
	dir := dirWith(t, sampleFile(t))
	s := mustOpenStore(t, filepath.Join(dir, storeFile), true)
	defer s.Close()
	noError(t, s.file.Truncate(int64(2*os.Getpagesize())))
	err := s.StoreLogs(entries(s.last+1, s.last+1))
	if _, ok := errors.AsType[*DamageError](err); !ok || s.Err() == nil {
		t.Error(err)
	}
}

// FuzzPages overwrites a part of a store file.
func FuzzPages(f *testing.F) {
	good := sampleFile(f)
	f.Add(uint(16), []byte{0, 0})
	for id := range uint(12) {
		f.Add(id*4096+10, []byte{0xff, 0xff, 1, 0, 0, 0, 0xff, 0xff})
	}
	f.Fuzz(func(t *testing.T, at uint, patch []byte) {
		data := bytes.Clone(good)
		at %= uint(len(data))
		copy(data[at:], patch)
		(&salvagedLog{entries: map[uint64]*raft.Log{}}).collect(data[at&^4095:][:4096])
		file := &pageFile{r: bytes.NewReader(data), size: int64(len(data))}
		err := file.readMeta()
		if err == nil {
			_, err = file.verify(nil)
		}
		if err != nil && !isDamage(err) {
			t.Fatal(err)
		}
	})
}

// BenchmarkVerifyStore reads a log that spans two snapshot intervals.
func BenchmarkVerifyStore(b *testing.B) {
	s, err := openStore(filepath.Join(b.TempDir(), storeFile), true, discard)
	noError(b, err)
	defer s.Close()
	noError(b, s.StoreLogs(entries(1, 4096)))
	for b.Loop() {
		_, err := verifyStore(s.file, nil)
		noError(b, err)
	}
}
