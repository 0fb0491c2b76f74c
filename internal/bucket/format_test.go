package bucket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"oncelog/controlmarkers"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newStore() objstore.Store { return objstore.Dir{FS: vfs.NewMem(), Root: "/"} }

// batches returns one batch for each size, from an offset on.
func batches(t testing.TB, offset int64, sizes ...int) (all []byte) {
	for i, size := range sizes {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: -1, ProducerEpoch: -1},
			[]protocol.Record{{Value: make([]byte, size)}})
		must(t, err)
		protocol.Batch(b).SetBase(offset+int64(i), 0)
		all = append(all, b...)
	}
	return all
}

func section(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

func upload(t *testing.T, s objstore.Store, base int64, sizes ...int) (Piece, []byte, *Index) {
	data := batches(t, base, sizes...)
	p, chunks, err := Scan(section(data), base, base+int64(len(sizes)))
	must(t, err)
	p.Key = random()
	index := &Index{chunks, []controlmarkers.Aborted{{ProducerID: 7, First: 1, Last: 9}}}
	must(t, WritePiece(t.Context(), s, &p, bytes.NewReader(data), index))
	return p, data, index
}

func readChunks(t *testing.T, s objstore.Store, p *Piece) (all []byte, _ *Index, _ error) {
	index, err := ReadIndex(t.Context(), s, p)
	for i := 0; err == nil && i < len(index.Chunks); i++ {
		var chunk []byte
		chunk, err = ReadChunk(t.Context(), s, p, index, i, nil)
		all = append(all, chunk...)
		if len(chunk) > ChunkBytes &&
			int(protocol.Batch(chunk).Header().Size) < len(chunk) {
			t.Errorf("chunk %d has several batches in %d bytes", i, len(chunk))
		}
	}
	return all, index, err
}

func TestPieceReadsBackWholeAndInChunks(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		s := newStore()
		sizes := make([]int, 1+rng.IntN(20))
		for i := range sizes {
			sizes[i] = rng.IntN([]int{100, runBytes, runBytes, ChunkBytes * 5 / 4}[rng.IntN(4)])
		}
		p, data, index := upload(t, s, 5, sizes...)
		chunks, read, err := readChunks(t, s, &p)
		must(t, err)
		var runs []byte
		must(t, readPiece(t.Context(), s, &p, func(run []byte) error {
			runs = append(runs, run...)
			return nil
		}))
		if !bytes.Equal(chunks, data) || !bytes.Equal(runs, data) ||
			!reflect.DeepEqual(read, index) {
			t.Fatalf("the piece of %v differs", sizes)
		}
	}
}

func TestEveryDamagedByteIsFound(t *testing.T) {
	ctx := t.Context()
	s := newStore()
	p, _, _ := upload(t, s, 0, 3, 0, 9)
	m := Manifest{Pieces: []Piece{p}}
	must(t, WriteDocument(ctx, s, "manifest", m))
	for key, read := range map[string]func(at int) error{
		p.Key: func(at int) error {
			err := readPiece(ctx, s, &p, func([]byte) error { return nil })
			if at >= int(p.Bytes) || errors.Is(err, objstore.ErrDamaged) {
				_, _, err = readChunks(t, s, &p)
			}
			return err
		},
		"manifest": func(int) error {
			got, err := ReadManifest(ctx, s, "manifest")
			if reflect.DeepEqual(got, m) { // gzip has bytes without a meaning
				return objstore.ErrDamaged
			}
			return err
		},
	} {
		whole, err := objstore.ReadAll(ctx, s, key, 1<<20)
		must(t, err)
		for at := range whole {
			flipped := slices.Clone(whole)
			flipped[at] ^= 1 << (at % 8)
			for _, data := range [][]byte{flipped, whole[:at]} {
				must(t, objstore.PutBytes(ctx, s, key, data))
				if err := read(at); !errors.Is(err, objstore.ErrDamaged) {
					t.Fatalf("%s, damaged at %d of %d bytes: %v", key, at, len(data), err)
				}
			}
		}
	}
}

func TestLogIsReadOnceAndWithoutGaps(t *testing.T) {
	for _, c := range []struct {
		pieces     [][2]int
		start, end int64
		whole      bool
	}{
		{[][2]int{{0, 3}, {3, 6}}, 0, 6, true},
		{[][2]int{{0, 3}, {1, 6}}, 2, 5, true},
		{[][2]int{{2, 3}, {0, 6}}, 0, 6, true},
		{[][2]int{{0, 3}, {4, 6}}, 0, 6, false},
		{[][2]int{{1, 6}}, 0, 6, false},
		{[][2]int{{0, 5}}, 0, 6, false},
		{nil, 6, 6, true},
	} {
		d := &download{store: newStore()}
		m := new(Manifest)
		for _, r := range c.pieces {
			p, _, _ := upload(t, d.store, int64(r[0]), make([]int, r[1]-r[0])...)
			m.Pieces = append(m.Pieces, p)
		}
		var got []byte
		l := &Log{Bounds: Bounds{Start: c.start, End: c.end}}
		err := d.readLog(t.Context(), l, m.Pieces, c.start, sink{func(run []byte) error {
			got = append(got, run...)
			return nil
		}, refuseLoss})
		if !c.whole && !errors.Is(err, objstore.ErrDamaged) || c.whole &&
			(err != nil || !bytes.Equal(got, batches(t, c.start, make([]int, c.end-c.start)...))) {
			t.Errorf("%v: %d bytes, %v", c, len(got), err)
		}
	}
}

func FuzzPiece(f *testing.F) {
	f.Add(batches(f, 3, 1, 20))
	f.Add(append([]byte{0, 0, 0, 1}, bytes.Repeat([]byte{1}, chunkEntryBytes)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		parseIndex(data, 0x0101010101010101)
		if p, _, err := Scan(section(data), 0, 1); err == nil && p.Bytes != int64(len(data)) {
			t.Errorf("%d of %d bytes", p.Bytes, len(data))
		}
	})
}

func TestPieceHasOnlyItsOwnBatches(t *testing.T) {
	data := batches(t, 3, 10, 20)
	p, _, err := Scan(section(data), 3, 5)
	must(t, err)
	if !p.Has([]*io.SectionReader{section(data)}) {
		t.Error("the piece lacks its own batches")
	}
	if p.Has([]*io.SectionReader{section(batches(t, 3, 20, 10))}) {
		t.Error("the piece has other batches with the same offsets")
	}
}
