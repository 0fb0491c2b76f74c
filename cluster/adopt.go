package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Adoption describes what an offline command adds to the metadata. The data of its topics is
// already in this node's log directories.
type Adoption struct {
	ClusterID      string // used only if the cluster has no id yet
	Topics         []AdoptedTopic
	NextProducerID int64 // the data may use any producer id below this one
	Access         Access
	GroupConfigs   map[string]map[string]string // by group id; the caller has checked them
	Tiers          []RemoteLog
	// Bucket, unless it is zero, replaces the state of the bucket apart from its Version and Break.
	Bucket Bucket
}

// AdoptedTopic is a topic of an Adoption. All its partitions are assigned to this node.
type AdoptedTopic struct {
	Name       string
	ID         [16]byte
	Configs    map[string]string
	Partitions []AdoptedPartition
}

// AdoptedPartition is a partition of an AdoptedTopic.
type AdoptedPartition struct {
	LeaderEpoch int32    // initial epoch, higher than any in the partition's data
	Directory   [16]byte // id of the log directory that holds the data
}

// Adopt atomically adds a to the metadata. Topics keep their ids.
func (c *Controller) Adopt(ctx context.Context, a Adoption) error {
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		return d.adopt(a)
	})
}

func (d *decider) adopt(a Adoption) ([]record, error) {
	if err := a.Access.Check(); err != nil {
		return nil, err
	}
	records := d.format(a.ClusterID)
	if a.Access.Distrust {
		records = append(records, d.im.revokeLogins()...)
	}
	records = append(records, a.Access.records()...)
	for i := range a.Topics {
		more, err := d.adoptTopic(&a.Topics[i])
		if err != nil {
			return nil, fmt.Errorf("topic %s: %w", a.Topics[i].Name, err)
		}
		records = append(records, more...)
	}
	for _, group := range slices.Sorted(maps.Keys(a.GroupConfigs)) {
		for _, key := range slices.Sorted(maps.Keys(a.GroupConfigs[group])) {
			records = append(records, configRecord{
				kmsg.ConfigResourceTypeGroupConfig, group, key, new(a.GroupConfigs[group][key]),
			})
		}
	}
	if b := a.Bucket; b != (Bucket{}) {
		b.Version = d.im.bucket.Version + 1
		b.Break = d.im.bucket.Break
		records = append(records, b)
	}
	for _, l := range a.Tiers {
		l.Passed = ownIndex
		records = append(records, l)
	}
	if a.NextProducerID > d.im.nextProducerID {
		records = append(records, producerIDsRecord{
			brokerID: -1, brokerEpoch: -1, next: a.NextProducerID,
		})
	}
	return records, nil
}

func (d *decider) adoptTopic(t *AdoptedTopic) ([]record, error) {
	if err := CheckTopicName(t.Name); err != nil {
		return nil, err
	}
	if other := d.im.Topic(t.Name); other != nil {
		return nil, reject(kerr.TopicAlreadyExists, "Topic '%s' already exists.", t.Name)
	}
	if other := d.im.TopicByID(t.ID); other != nil {
		return nil, reject(kerr.TopicAlreadyExists, "its id is already used by topic '%s'.",
			other.Name)
	}
	if other := d.im.collision(t.Name); other != "" {
		return nil, reject(kerr.InvalidTopicException,
			"Topic '%s' collides with existing topic: %s", t.Name, other)
	}
	keys := slices.Sorted(maps.Keys(t.Configs))
	if err := d.checkTopicValues(keys, nil, t.Configs); err != nil {
		return nil, err
	}
	partitions := make([]Partition, len(t.Partitions))
	for i, p := range t.Partitions {
		partitions[i] = Partition{
			Leader:      d.nodeID,
			LeaderEpoch: max(p.LeaderEpoch, d.im.leastEpoch(t.ID)),
			Replicas:    []int32{d.nodeID},
			ISR:         []int32{d.nodeID},
			Directories: [][16]byte{p.Directory},
		}
	}
	records := []record{topicRecord{t.Name, t.ID, partitions}}
	for _, key := range keys {
		value := t.Configs[key]
		records = append(records, configRecord{kmsg.ConfigResourceTypeTopic, t.Name, key, &value})
	}
	return records, nil
}
