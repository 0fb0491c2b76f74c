package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fingerprintTag is the tagged field that a mirror's follower adds to a partition of a Fetch
// request. Earlier releases skip it.
//
//	request tag 100: the Fingerprint of the batch before the fetch offset, a uint32
const fingerprintTag = 100

// A Fingerprint is the CRC of a batch, or 0 if the batch need not be compared.
type Fingerprint uint32

// FingerprintOf returns the Fingerprint of a batch, which is never 0.
func FingerprintOf(h BatchHeader) Fingerprint { return Fingerprint(max(h.CRC, 1)) }

// SetFingerprint adds f to a partition's request, unless f is 0.
func SetFingerprint(p *kmsg.FetchRequestTopicPartition, f Fingerprint) {
	if f != 0 {
		p.UnknownTags.Set(fingerprintTag, binary.BigEndian.AppendUint32(nil, uint32(f)))
	}
}

// FingerprintIn returns what SetFingerprint has added, or 0.
func FingerprintIn(p *kmsg.FetchRequestTopicPartition) Fingerprint {
	b := tagBytes(&p.UnknownTags, fingerprintTag)
	if len(b) < 4 {
		return 0
	}
	return Fingerprint(binary.BigEndian.Uint32(b))
}
