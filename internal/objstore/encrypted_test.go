package objstore

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// A mapStore keeps objects where a test can damage them.
type mapStore struct {
	Store
	objects map[string][]byte
	onPut   func(body *io.SectionReader) // runs before the body is stored
	onGet   func(body io.Reader) io.Reader
	fetched int64 // the size of the last response
	open    int   // the responses that are not closed
}

func (m *mapStore) Put(_ context.Context, key string, body *io.SectionReader) error {
	if m.onPut != nil {
		m.onPut(body)
	}
	data, err := io.ReadAll(body)
	if err == nil {
		m.objects[key] = data
	}
	return err
}

func (m *mapStore) Get(
	_ context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	data, ok := m.objects[key]
	if !ok {
		return nil, 0, Missing(key)
	}
	data = part(data, offset, length)
	var body io.Reader = bytes.NewReader(data)
	if m.onGet != nil {
		body = m.onGet(body)
	}
	m.fetched = int64(len(data))
	m.open++
	return struct {
		io.Reader
		io.Closer
	}{body, m}, m.fetched, nil
}

func (m *mapStore) Close() error {
	m.open--
	return nil
}

// part returns what Get owes for a range.
func part(data []byte, offset, length int64) []byte {
	data = data[min(offset, int64(len(data))):]
	if length >= 0 {
		data = data[:min(length, int64(len(data)))]
	}
	return data
}

// A vault is an encrypted store with one object.
type vault struct {
	t     *testing.T
	store Store
	below *mapStore
	keys  *Keyring
	name  string
	plain []byte
}

func newVault(t *testing.T, size int) *vault {
	v := &vault{t: t, below: &mapStore{objects: map[string][]byte{}}, keys: ring(t, oldKey)}
	v.store = Encrypted(v.below, func() *Keyring { return v.keys })
	v.name = "h/a" + KeySuffix(v.keys.First())
	v.plain = make([]byte, size)
	rand.NewChaCha8([32]byte{byte(size)}).Read(v.plain)
	v.put()
	t.Cleanup(func() {
		if v.below.open != 0 {
			t.Errorf("%d responses are open", v.below.open)
		}
	})
	return v
}

func (v *vault) put() {
	v.t.Helper()
	if err := PutBytes(v.t.Context(), v.store, v.name, v.plain); err != nil {
		v.t.Fatal(err)
	}
}

// read returns the error of a range, and fails the test if it gets a wrong result. Like the
// callers, it stops at the announced size.
func (v *vault) read(offset, length int64) error {
	v.t.Helper()
	r, size, err := v.store.Get(v.t.Context(), v.name, offset, length)
	if err != nil {
		return err
	}
	defer r.Close()
	got := make([]byte, size)
	n, err := io.ReadFull(r, got)
	want := part(v.plain, offset, length)
	if !bytes.HasPrefix(want, got[:n]) || err == nil && n != len(want) {
		v.t.Fatalf("size %d, range %d+%d: %d bytes that are not the %d stored ones: %v",
			len(v.plain), offset, length, n, len(want), err)
	}
	return err
}

func (v *vault) wantDamage(what string) {
	v.t.Helper()
	if err := v.read(0, -1); !errors.Is(err, ErrDamaged) || DamagedKey(err) != v.name {
		v.t.Fatalf("size %d, %s: %v", len(v.plain), what, err)
	}
}

var borders = []int{0, 1, plainBlock - 1, plainBlock, plainBlock + 1, 2 * plainBlock,
	2*plainBlock + overhead}

func TestRangesAcrossBlocks(t *testing.T) {
	for _, size := range borders {
		v := newVault(t, size)
		v.below.onGet = iotest.HalfReader
		for _, offset := range borders {
			for _, length := range append([]int{-1, 2, math.MaxInt}, borders...) {
				err := v.read(int64(offset), int64(length))
				// A server also calls an object too short for a range that begins after its end.
				if err != nil && (offset <= size || !errors.Is(err, ErrDamaged)) {
					t.Errorf("size %d, range %d+%d: %v", size, offset, length, err)
				}
			}
		}
	}
}

func TestRandomRangesFetchOnlyTheirBlocks(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		v := newVault(t, 1+random.IntN(6*plainBlock))
		for range 50 {
			offset := random.Int64N(int64(len(v.plain)))
			length := 1 + random.Int64N(1<<random.IntN(19))
			blocks := (offset+length-1)/plainBlock - offset/plainBlock + 1
			if err := v.read(offset, length); err != nil || v.below.fetched > blocks*sealedBlock {
				t.Fatalf("seed %d, range %d+%d: %d bytes fetched: %v",
					seed, offset, length, v.below.fetched, err)
			}
		}
	}
}

// positions returns every position in a small object. In a large one, it skips most of those that
// are far from the borders of blocks.
func positions(size int) (all []int) {
	for at := range size {
		if (at+2*overhead)%sealedBlock < 4*overhead || at > size-2*overhead || size < 1000 ||
			at%4099 == 0 {
			all = append(all, at)
		}
	}
	return all
}

func TestDamagedBytesAndWrongLengthsAreNoticed(t *testing.T) {
	for _, size := range append([]int{500}, borders...) {
		v := newVault(t, size)
		whole := v.below.objects[v.name]
		for _, at := range positions(len(whole)) {
			v.below.objects[v.name] = whole
			whole[at] ^= 1 << (at % 8)
			v.wantDamage(fmt.Sprint("damaged at ", at))
			whole[at] ^= 1 << (at % 8)
			v.below.objects[v.name] = whole[:at]
			v.wantDamage(fmt.Sprint("truncated at ", at))
		}
		for _, more := range []int{1, overhead, sealedBlock} {
			v.below.objects[v.name] = slices.Concat(whole, make([]byte, more))
			v.wantDamage(fmt.Sprint("extended by ", more))
		}
	}
}

func TestDamageStaysInItsBlock(t *testing.T) {
	v := newVault(t, 3*plainBlock)
	v.below.objects[v.name][sealedBlock+100]++
	if err := errors.Join(v.read(0, plainBlock), v.read(2*plainBlock, -1)); err != nil {
		t.Error(err)
	}
}

func TestBlocksAndObjectsCannotBeMoved(t *testing.T) {
	v := newVault(t, 2*plainBlock+1)
	whole := v.below.objects[v.name]
	first := whole[:sealedBlock]
	second := whole[sealedBlock : 2*sealedBlock]
	v.below.objects[v.name] = slices.Concat(second, first, whole[2*sealedBlock:])
	v.wantDamage("swapped blocks")
	v.below.objects[v.name] = slices.Concat(first, whole[2*sealedBlock:])
	v.wantDamage("a missing block")
	v.name = "other/a" + KeySuffix(v.keys.First())
	v.below.objects[v.name] = whole
	v.wantDamage("another name")
	v.keys = ring(t, newKey)
	v.name = "h/a" + KeySuffix(v.keys.First())
	v.below.objects[v.name] = whole
	v.wantDamage("the id of another key")
}

func TestRotation(t *testing.T) {
	v := newVault(t, 100)
	id := v.keys.First()
	for _, keys := range []*Keyring{nil, ring(t, newKey)} {
		v.keys = keys
		for _, err := range []error{v.read(0, -1), PutBytes(t.Context(), v.store, v.name, nil)} {
			if !errors.Is(err, ErrLasting) || errors.Is(err, ErrDamaged) ||
				!strings.Contains(err.Error(), id) {
				t.Errorf("without the key: %v", err)
			}
		}
	}
	v.keys = ring(t, newKey, oldKey)
	names := []string{v.name, "h/b" + KeySuffix(v.keys.First()), "h/c"}
	for i, name := range names {
		v.name = name
		if i > 0 {
			v.put()
		}
		err := v.read(0, -1)
		if err != nil || bytes.Contains(v.below.objects[name], v.plain) != (name == "h/c") {
			t.Errorf("%s is stored as %x: %v", name, v.below.objects[name], err)
		}
	}
}

func TestNoNonceIsUsedTwice(t *testing.T) {
	v := newVault(t, 2*plainBlock)
	seen := map[string]bool{}
	for range 2 {
		for block := range slices.Chunk(v.below.objects[v.name], sealedBlock) {
			seen[string(block[:nonceBytes])] = true
		}
		v.plain[0]++
		v.put()
	}
	if len(seen) != 6 {
		t.Errorf("six blocks have %d nonces", len(seen))
	}
}

// The client for S3 reads a body once for its checksum, and once for each attempt.
func TestBodyThatIsReadTwice(t *testing.T) {
	v := newVault(t, 2*plainBlock+5)
	var first []byte
	v.below.onPut = func(body *io.SectionReader) {
		first, _ = io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
	}
	v.put()
	if err := v.read(0, -1); err != nil || !bytes.Equal(first, v.below.objects[v.name]) {
		t.Errorf("the two reads differ: %v", err)
	}
	v.below.onPut = func(body *io.SectionReader) {
		io.Copy(io.Discard, io.NewSectionReader(body, 0, body.Size()))
		v.plain[plainBlock]++
		body.ReadAt(make([]byte, 1), sealedBlock) // a failure must not leave the block cached
	}
	if err := PutBytes(t.Context(), v.store, v.name, v.plain); err != errBodyChanged {
		t.Error(err)
	}
}

func TestBodyThatEndsEarlyIsNotStored(t *testing.T) {
	v := newVault(t, 100)
	err := v.store.Put(t.Context(), v.name, io.NewSectionReader(bytes.NewReader(v.plain), 0, 101))
	if err != io.ErrUnexpectedEOF {
		t.Error(err)
	}
}

func TestBrokenResponseIsNoDamage(t *testing.T) {
	v := newVault(t, 3*plainBlock)
	for want, broken := range map[error]func(io.Reader) io.Reader{
		io.ErrUnexpectedEOF: func(r io.Reader) io.Reader { return io.LimitReader(r, sealedBlock) },
		iotest.ErrTimeout: func(r io.Reader) io.Reader {
			return iotest.TimeoutReader(iotest.HalfReader(r))
		},
	} {
		v.below.onGet = broken
		r, _, err := v.store.Get(t.Context(), v.name, 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := io.ReadAll(r); err != want {
				t.Errorf("%v, want %v", err, want)
			}
		}
		r.Close()
	}
	v.below.onGet = func(r io.Reader) io.Reader { return io.LimitReader(r, sealedBlock+100) }
	v.store = Patient(v.store, func(err error) { t.Errorf("it waits after: %v", err) })
	if err := v.read(7, -1); err != nil {
		t.Errorf("the download does not continue: %v", err)
	}
}

// Another implementation of HKDF and AES-GCM has made these bytes. They must stay readable.
func TestGoldenObject(t *testing.T) {
	v := newVault(t, 0)
	v.name = "h/a.key-3ce2c1ee"
	v.plain = []byte("hello")
	v.below.objects[v.name], _ = hex.DecodeString(
		"000102030405060708090a0bb554809c96fab544ef8db88248c2c099cf7d224a8b")
	if err := v.read(0, -1); err != nil {
		t.Error(err)
	}
}

// Whatever happens to an object, a read returns the stored bytes or reports damage.
func FuzzEncrypted(f *testing.F) {
	f.Add(uint32(100), uint32(3), int32(-1), uint32(0), uint32(0), []byte{})
	f.Add(uint32(2*plainBlock), uint32(1), int32(plainBlock), uint32(9), uint32(1), []byte{1})
	f.Add(uint32(plainBlock), uint32(0), int32(-1), uint32(sealedBlock), uint32(overhead), []byte{})
	f.Fuzz(func(t *testing.T, size, offset uint32, length int32, at, cut uint32, put []byte) {
		v := newVault(t, int(size%(3*plainBlock)))
		whole := v.below.objects[v.name]
		from := int(at % uint32(len(whole)+1))
		rest := part(whole[from:], int64(cut), -1)
		v.below.objects[v.name] = slices.Concat(whole[:from], put, rest)
		err := v.read(int64(offset)%int64(len(v.plain)+1), int64(length))
		if err != nil && (!errors.Is(err, ErrDamaged) || cut == 0 && len(put) == 0) {
			t.Error(err)
		}
	})
}
