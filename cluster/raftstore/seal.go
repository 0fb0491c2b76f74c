package raftstore

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"go.etcd.io/bbolt"
)

// Keys in the stable bucket.
const (
	keySeal   = "Bounds"
	keyTerm   = "CurrentTerm" // defined by raft
	keyMember = "voter"       // package quorum stores it before any contact with other nodes
)

// seal records the log's bounds in every transaction. Free pages hold older versions of the tree,
// so a damaged page reference can lead to a well-formed log that lacks its newest entries. The seal
// detects that.
type seal struct {
	Tx, First, Last uint64
	Stable          uint32 // checksum of the other stable values
}

const sealSize = 32 // including its checksum

func sumStable(values map[string][]byte) uint32 {
	var b []byte
	for _, key := range slices.Sorted(maps.Keys(values)) {
		b = append(binary.AppendUvarint(b, uint64(len(key))), key...)
		b = append(binary.AppendUvarint(b, uint64(len(values[key]))), values[key]...)
	}
	return crc32.Checksum(b, castagnoli)
}

// writeStable writes the stable values and the seal. It must be the last change of tx.
func writeStable(tx *bbolt.Tx, values map[string][]byte) error {
	bucket, err := tx.CreateBucketIfNotExists(bucketStable)
	if err != nil {
		return err
	}
	for key, value := range values {
		if err := bucket.Put([]byte(key), value); err != nil {
			return err
		}
	}
	first, last := logBounds(tx)
	b, err := binary.Append(nil, binary.BigEndian, seal{
		uint64(tx.ID()), first, last, sumStable(values),
	})
	if err != nil {
		return err
	}
	return bucket.Put([]byte(keySeal),
		binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)))
}

// readStable returns the stable values and the seal, which is nil if the last transaction wrote
// none.
func (f *pageFile) readStable(bucket element) (map[string][]byte, *seal, error) {
	values := map[string][]byte{}
	err := f.each(bucket, func(e element) error {
		values[string(e.key)] = bytes.Clone(e.value)
		return nil
	})
	b, sealed := values[keySeal]
	delete(values, keySeal)
	if err != nil || !sealed {
		return values, nil, err
	}
	if len(b) != sealSize ||
		crc32.Checksum(b[:sealSize-4], castagnoli) != binary.BigEndian.Uint32(b[sealSize-4:]) {
		return nil, nil, corruptf("the log's bounds have a wrong checksum")
	}
	var s seal
	if _, err := binary.Decode(b, binary.BigEndian, &s); err != nil || s.Tx != f.meta.tx() {
		return values, nil, err
	}
	return values, &s, nil
}
