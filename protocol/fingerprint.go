package protocol

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fingerprintTag is the tagged field that a mirror's follower adds to a partition of a Fetch
// request. Earlier releases skip it.
//
//	request tag 100: the Fingerprint of the batch before the fetch offset, as two uint32
const fingerprintTag = 100

// A Fingerprint tells two batches at the same offset apart. The zero value matches any batch.
type Fingerprint struct {
	identity uint32 // of the fields that compaction keeps; never 0
	crc      uint32 // 0 if compaction has rewritten the batch
}

// FingerprintOf returns the Fingerprint of a batch.
func FingerprintOf(h BatchHeader) Fingerprint {
	kept, _ := binary.Append(nil, binary.BigEndian, []int64{ // The type has a fixed size.
		h.BaseOffset, h.LastOffset(), h.ProducerID, int64(h.ProducerEpoch), int64(h.BaseSequence),
	})
	f := Fingerprint{identity: max(crc32.ChecksumIEEE(kept), 1)}
	if h.NumRecords > h.LastOffsetDelta && !h.HasDeleteHorizon() {
		f.crc = h.CRC
	}
	return f
}

// Differs reports whether the two batches cannot result from the compaction of one.
func (f Fingerprint) Differs(other Fingerprint) bool {
	differ := func(a, b uint32) bool { return a != 0 && b != 0 && a != b }
	return differ(f.identity, other.identity) || differ(f.crc, other.crc)
}

// SetFingerprint adds f to a partition's request, unless f is zero.
func SetFingerprint(p *kmsg.FetchRequestTopicPartition, f Fingerprint) {
	if f != (Fingerprint{}) {
		value := binary.BigEndian.AppendUint32(nil, f.identity)
		p.UnknownTags.Set(fingerprintTag, binary.BigEndian.AppendUint32(value, f.crc))
	}
}

// FingerprintIn returns what SetFingerprint has added, or zero.
func FingerprintIn(p *kmsg.FetchRequestTopicPartition) Fingerprint {
	b := tagBytes(&p.UnknownTags, fingerprintTag)
	if len(b) < 8 {
		return Fingerprint{}
	}
	return Fingerprint{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}
