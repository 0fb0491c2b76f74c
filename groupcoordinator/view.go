package groupcoordinator

import (
	"encoding/binary"
	"iter"
	"slices"
	"unicode/utf16"

	"github.com/zeebo/xxh3"

	"oncelog/config"
)

// View is an immutable view of the cluster's metadata. It is safe for concurrent use. An operation
// takes one view and uses it throughout. Groups do not retain views, and nothing notifies them of a
// change: a heartbeat compares the version with the last one that its group has seen.
type View interface {
	// Version increases with every change of the metadata.
	Version() int64
	Topic(name string) (Topic, bool)
	TopicByID(id [16]byte) (Topic, bool)
	// Topics yields all topics, sorted by name.
	Topics() iter.Seq[Topic]
	// Racks returns the racks of a partition's replicas. The caller may modify the result.
	Racks(id [16]byte, partition int32) []string
	// Config returns the settings of a group, whether or not it exists.
	Config(group string) *config.Group
}

// Topic is a topic of a View.
type Topic struct {
	ID         [16]byte
	Name       string
	Partitions int32
}

// topicHashes caches the hashes of existing topics for one version of the metadata.
type topicHashes struct {
	version int64
	byName  map[string]uint64
}

// metadataHash returns Kafka's hash of the named topics (KIP-1101), or 0 if none of them exists.
// names must be sorted and distinct. A group whose hash changes needs a new assignment.
func (c *topicHashes) metadataHash(v View, names []string) int64 {
	if c.byName == nil || c.version != v.Version() {
		*c = topicHashes{v.Version(), map[string]uint64{}}
	}
	var all []byte
	for _, name := range names {
		hash, ok := c.byName[name]
		if !ok {
			t, exists := v.Topic(name)
			if !exists {
				continue
			}
			hash = topicHash(v, t)
			c.byName[t.Name] = hash
		}
		all = binary.LittleEndian.AppendUint64(all, hash)
	}
	if all == nil {
		return 0
	}
	return int64(xxh3.Hash(all))
}

// topicHash covers a topic's id, name, partitions and racks, in the encoding of Kafka's hash
// library: little-endian integers, and strings as UTF-16 followed by their length.
func topicHash(v View, t Topic) uint64 {
	le := binary.LittleEndian
	b := []byte{0} // the version of the hash
	text := func(units []uint16) {
		for _, u := range units {
			b = le.AppendUint16(b, u)
		}
		b = le.AppendUint32(b, uint32(len(units)))
	}
	b = le.AppendUint64(b, binary.BigEndian.Uint64(t.ID[:8]))
	b = le.AppendUint64(b, binary.BigEndian.Uint64(t.ID[8:]))
	text(utf16.Encode([]rune(t.Name)))
	b = le.AppendUint32(b, uint32(t.Partitions))
	for p := range t.Partitions {
		b = le.AppendUint32(b, uint32(p))
		racks := v.Racks(t.ID, p)
		slices.Sort(racks)
		for _, rack := range racks {
			units := utf16.Encode([]rune(rack))
			b = le.AppendUint32(b, uint32(len(units)))
			text(units)
		}
	}
	return xxh3.Hash(b)
}
