package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/lane"
)

func partitioner(topic string) func(*kgo.Record, int) int {
	byKey := kgo.StickyKeyPartitioner(nil).ForTopic(topic)
	return func(r *kgo.Record, n int) int {
		if r.Partition == lane.ByKey {
			return byKey.Partition(r, n)
		}
		return int(r.Partition)
	}
}

// A keyProbe asks the client's partitioner, which does not export its hash.
type keyProbe struct {
	partition func(*kgo.Record, int) int
	record    kgo.Record
}

var keyProbes = sync.Pool{New: func() any {
	return &keyProbe{partitioner(""), kgo.Record{Key: []byte{}, Partition: lane.ByKey}}
}}

// PartitionOf returns the partition that Kafka's default hash selects for key.
func PartitionOf[K string | []byte](key K, partitions int) int {
	p := keyProbes.Get().(*keyProbe)
	defer keyProbes.Put(p)
	p.record.Key = append(p.record.Key[:0], key...)
	return p.partition(&p.record, partitions)
}
