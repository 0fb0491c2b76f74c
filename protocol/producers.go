package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// The tagged fields that Oncelog adds to a partition of a follower's ListOffsets response.
const (
	snapshotTag = 100
	windowsTag  = 101
)

// Producers is the producer state at the offset at which a follower of a tiered partition restarts,
// in the formats of a .snapshot and a .window file.
type Producers struct{ Snapshot, Windows []byte }

// Put adds the state to a partition's response.
func (s Producers) Put(p *kmsg.ListOffsetsResponseTopicPartition) {
	p.UnknownTags.Set(snapshotTag, s.Snapshot)
	p.UnknownTags.Set(windowsTag, s.Windows)
}

// ProducersOf returns the state that Put added, or zero.
func ProducersOf(p *kmsg.ListOffsetsResponseTopicPartition) Producers {
	return Producers{tagBytes(&p.UnknownTags, snapshotTag), tagBytes(&p.UnknownTags, windowsTag)}
}
