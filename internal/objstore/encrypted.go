package objstore

import (
	"context"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
)

// An encrypted object consists of blocks, so that ranges can be read:
//
//	| nonce: 12 bytes | ciphertext: up to 64 KiB | tag: 16 bytes |
//
// Each block is sealed with AES-256-GCM, and its index is the additional data, as 8 bytes in big
// endian. The last block is never full, and may be empty. So an object that ends with a full block
// has been truncated.
const (
	plainBlock  = 64 << 10
	nonceBytes  = 12
	tagBytes    = 16
	overhead    = nonceBytes + tagBytes
	sealedBlock = plainBlock + overhead
)

// Encrypted returns s with encryption for the objects whose names have a KeySuffix. keys returns
// the current ones.
func Encrypted(s Store, keys func() *Keyring) Store { return encryptedStore{Wrapper{s}, keys} }

type encryptedStore struct {
	Wrapper
	keys func() *Keyring
}

func indexBytes(index int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(index)) }

// unexpected returns the error for a read that has ended early. It never wraps io.EOF.
func unexpected(err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (s encryptedStore) Put(ctx context.Context, key string, body *io.SectionReader) error {
	aead, err := s.keys().cipherOf(key)
	if err != nil {
		return err
	}
	if aead == nil {
		return s.Store.Put(ctx, key, body)
	}
	blocks := body.Size()/plainBlock + 1
	sealed := &sealer{aead: aead, plain: body, index: -1, tags: make([][tagBytes]byte, blocks)}
	rand.Read(sealed.nonce[:])
	return s.Store.Put(ctx, key, io.NewSectionReader(sealed, 0, body.Size()+blocks*overhead))
}

// A sealer is the encrypted form of a body. A store may read it several times.
type sealer struct {
	aead  cipher.AEAD
	plain *io.SectionReader
	// The nonces count up from this random one. A second upload under the same name has the same
	// cipher, and may have another body.
	nonce [nonceBytes]byte

	mu    sync.Mutex
	index int64 // of the block in buf, or -1
	buf   []byte
	tags  [][tagBytes]byte // zero until the block was sealed
}

var errBodyChanged = errors.New("the records have changed during their upload")

func (s *sealer) ReadAt(p []byte, at int64) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n < len(p) { // a SectionReader keeps p within the bounds
		position := at + int64(n)
		if err := s.seal(position / sealedBlock); err != nil {
			return n, err
		}
		n += copy(p[n:], s.buf[position%sealedBlock:])
	}
	return n, nil
}

// seal never lets two texts out under one nonce.
func (s *sealer) seal(index int64) error {
	if s.index == index {
		return nil
	}
	s.index = -1
	if s.buf == nil {
		s.buf = make([]byte, min(s.plain.Size(), plainBlock)+overhead)
	}
	s.buf = s.buf[:min(plainBlock, s.plain.Size()-index*plainBlock)+overhead]
	nonce := s.buf[:nonceBytes]
	copy(nonce, s.nonce[:])
	binary.BigEndian.PutUint64(nonce, binary.BigEndian.Uint64(nonce)+uint64(index))
	plain := s.buf[nonceBytes : len(s.buf)-tagBytes]
	if n, err := s.plain.ReadAt(plain, index*plainBlock); n < len(plain) {
		return unexpected(err)
	}
	tag := [tagBytes]byte(s.aead.Seal(plain[:0], nonce, plain, indexBytes(index))[len(plain):])
	if earlier := s.tags[index]; earlier != [tagBytes]byte{} && earlier != tag {
		return errBodyChanged
	}
	s.tags[index] = tag
	s.index = index
	return nil
}

func (s encryptedStore) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	aead, err := s.keys().cipherOf(key)
	if err != nil {
		return nil, 0, err
	}
	if aead == nil {
		return s.Store.Get(ctx, key, offset, length)
	}
	if length == 0 {
		return s.Store.Get(ctx, key, 0, 0)
	}
	first := offset / plainBlock
	skip := offset % plainBlock
	asked := int64(-1)
	if length > 0 && length < math.MaxInt64/2 {
		asked = ((skip+length-1)/plainBlock + 1) * sealedBlock
	}
	body, sealed, err := s.Store.Get(ctx, key, first*sealedBlock, asked)
	if err != nil {
		return nil, 0, err
	}
	size := sealed / sealedBlock * plainBlock
	if sealed < 0 || sealed != asked { // the response has the end of the object
		if sealed%sealedBlock < overhead {
			body.Close()
			return nil, 0, Corrupt(key, "it is too short")
		}
		size += sealed%sealedBlock - overhead
	}
	size = max(0, size-skip)
	if length > 0 {
		size = min(size, length)
	}
	o := &opener{key: key, aead: aead, body: body, left: sealed, index: first, skip: skip}
	if size == 0 { // no read would check that the object really ends here
		if err := o.next(); err != nil {
			body.Close()
			return nil, 0, err
		}
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(o, size), body}, size, nil
}

// An opener decrypts a run of blocks.
type opener struct {
	key   string
	aead  cipher.AEAD
	body  io.Reader
	left  int64 // of body
	index int64 // of the next block
	skip  int64 // at the start of the next block
	buf   []byte
	plain []byte // the part of buf that is not read yet
	// An error lasts. A later read would begin within a block, and take an intact object for
	// corrupt.
	err error
}

func (o *opener) Read(p []byte) (int, error) {
	if len(o.plain) == 0 && o.err == nil {
		o.err = o.next()
	}
	if o.err != nil {
		return 0, o.err
	}
	n := copy(p, o.plain)
	o.plain = o.plain[n:]
	return n, nil
}

// next decrypts a block into o.plain. It also checks an empty block that follows, which no read
// would reach.
func (o *opener) next() error {
	if o.buf == nil {
		o.buf = make([]byte, min(o.left, sealedBlock))
	}
	plain, err := o.open(o.buf[:min(o.left, sealedBlock)])
	if err == nil && o.left == overhead {
		_, err = o.open(make([]byte, overhead))
	}
	o.plain = plain[min(o.skip, int64(len(plain))):]
	o.skip = 0
	return err
}

// open fills block from the body, and decrypts it in place.
func (o *opener) open(block []byte) ([]byte, error) {
	if _, err := io.ReadFull(o.body, block); err != nil {
		return nil, unexpected(err)
	}
	sealed := block[nonceBytes:]
	plain, err := o.aead.Open(sealed[:0], block[:nonceBytes], sealed, indexBytes(o.index))
	if err != nil {
		return nil, Corrupt(o.key, fmt.Sprintf("its block %d cannot be decrypted", o.index))
	}
	o.left -= int64(len(block))
	o.index++
	return plain, nil
}
