package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// restartEpochs is the increase of a leader epoch when the leader restarts. It matches Kafka, where
// the partition first loses its leader and then regains it.
const restartEpochs = 2

// edit builds the successor of an image. It is owned by one goroutine and used once. The trees are
// copy-on-write, so the cost depends on the size of the change, not of the image.
type edit struct {
	im          Image // shares its trees and brokers with other images
	topics      *iradix.Txn
	ids         *iradix.Txn
	collisions  *iradix.Txn
	configs     *iradix.Txn
	quotas      *iradix.Txn
	credentials *iradix.Txn
	change      change
}

// replay returns the image that results from applying records to im.
func (im *Image) replay(index int64, records []record) (*Image, error) {
	e := im.edit(index)
	for _, rec := range records {
		if err := e.replay(rec); err != nil {
			return nil, err
		}
	}
	return e.commit(), nil
}

// edit starts building the image for the given raft index.
func (im *Image) edit(index int64) *edit {
	e := &edit{
		im:          *im,
		topics:      im.topics.Txn(),
		ids:         im.ids.Txn(),
		collisions:  im.collisions.Txn(),
		configs:     im.configs.Txn(),
		quotas:      im.quotas.Txn(),
		credentials: im.credentials.Txn(),
	}
	e.im.Index = index
	e.change.from = im.Index
	return e
}

// commit ends the edit and returns the new image.
func (e *edit) commit() *Image {
	e.im.topics, e.im.ids = e.topics.Commit(), e.ids.Commit()
	e.im.collisions, e.im.configs = e.collisions.Commit(), e.configs.Commit()
	e.im.quotas, e.im.credentials = e.quotas.Commit(), e.credentials.Commit()
	kept := e.im.recent[max(0, len(e.im.recent)-recentChanges+1):]
	e.im.recent = slices.Concat(kept, []change{e.change})
	im := e.im
	return &im
}

// replay applies one record. It returns an error if the record is inconsistent with the image,
// which no valid decision causes. The caller must then discard the edit.
func (e *edit) replay(rec record) error {
	switch rec := rec.(type) {
	case clusterRecord:
		if e.im.ClusterID != "" {
			return fmt.Errorf("%w: cluster %s is formatted again as %s",
				errCorrupt, e.im.ClusterID, rec.clusterID)
		}
		e.im.ClusterID = rec.clusterID
	case featureRecord:
		e.replayFeature(rec)
	case brokerRecord:
		e.replayBroker(rec)
	case removeBrokerRecord:
		return e.replayRemoveBroker(rec)
	case directoryRecord:
		return e.replayDirectory(rec)
	case logDirsRecord:
		return e.replayLogDirs(rec)
	case topicRecord:
		return e.replayTopic(rec)
	case partitionsRecord:
		return e.replayPartitions(rec)
	case removeTopicRecord:
		return e.replayRemoveTopic(rec)
	case configRecord:
		e.replayConfig(rec)
	case quotaRecord:
		e.replayQuota(rec)
	case credentialRecord:
		return e.replayCredential(rec)
	case aclRecord:
		e.replayACL(rec)
	case tokenRecord:
		e.im.tokens, _, _ = e.im.tokens.Insert([]byte(rec.token.ID), &rec.token)
	case removeTokenRecord:
		e.im.tokens, _, _ = e.im.tokens.Delete([]byte(rec.id))
	case producerIDsRecord:
		if rec.next <= e.im.nextProducerID {
			return fmt.Errorf("%w: next producer id %d does not exceed the previous %d",
				errCorrupt, rec.next, e.im.nextProducerID)
		}
		e.im.nextProducerID = rec.next
	}
	return nil
}

func (e *edit) replayFeature(rec featureRecord) {
	e.im.features = maps.Clone(e.im.features)
	if rec.level == 0 {
		delete(e.im.features, rec.name)
		return
	}
	e.im.features[rec.name] = rec.level
}

func compareBrokerID(b *Broker, id int32) int { return cmp.Compare(b.ID, id) }

func (e *edit) replayBroker(rec brokerRecord) {
	b := rec.broker
	if b.Epoch == 0 {
		b.Epoch = e.im.Index
	}
	brokers := slices.Clone(e.im.brokers)
	i, known := slices.BinarySearchFunc(brokers, b.ID, compareBrokerID)
	if known {
		brokers[i] = &b
	} else {
		brokers = slices.Insert(brokers, i, &b)
	}
	e.im.brokers = brokers
	if !known {
		return
	}
	// The broker has restarted: raise the epoch of each partition that it continues to lead.
	e.changePartitions(b.mayLead, func(p *Partition) {
		if p.Leader == b.ID && b.canUse(p.Directory(b.ID)) {
			p.LeaderEpoch += restartEpochs
			p.PartitionEpoch += restartEpochs
			return
		}
		p.updateLeader(&b)
	})
}

func (e *edit) replayRemoveBroker(rec removeBrokerRecord) error {
	i, known := slices.BinarySearchFunc(e.im.brokers, rec.id, compareBrokerID)
	if !known {
		return fmt.Errorf("%w: unknown broker %d is removed", errCorrupt, rec.id)
	}
	e.im.brokers = slices.Delete(slices.Clone(e.im.brokers), i, i+1)
	affected := func(p *Partition) bool {
		return p.Leader == rec.id || slices.Contains(p.ISR, rec.id) && len(p.ISR) > 1
	}
	e.changePartitions(affected, func(p *Partition) {
		if len(p.ISR) > 1 {
			p.ISR = slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool {
				return id == rec.id
			})
		}
		if p.Leader == rec.id {
			p.Leader = -1
			p.LeaderEpoch++
		}
		p.PartitionEpoch++
	})
	return nil
}

// changePartitions applies change to a copy of each partition that satisfies match.
func (e *edit) changePartitions(match func(*Partition) bool, change func(*Partition)) {
	var topics []*Topic
	it := e.topics.Root().Iterator()
	for _, v, ok := it.Next(); ok; _, v, ok = it.Next() {
		t := v.(*Topic)
		if slices.ContainsFunc(t.Partitions, func(p Partition) bool { return match(&p) }) {
			topics = append(topics, t)
		}
	}
	for _, t := range topics {
		next := *t
		next.Partitions = slices.Clone(t.Partitions)
		for i := range next.Partitions {
			if p := &next.Partitions[i]; match(p) {
				change(p)
			}
		}
		e.putTopic(&next)
	}
}

func (e *edit) putTopic(t *Topic) {
	e.change.topics = append(e.change.topics, t.Name)
	e.topics.Insert([]byte(t.Name), t)
	e.ids.Insert(t.ID[:], t)
}

func (e *edit) replayTopic(rec topicRecord) error {
	if _, ok := e.topics.Get([]byte(rec.name)); ok {
		return fmt.Errorf("%w: topic %s is created again", errCorrupt, rec.name)
	}
	if _, ok := e.ids.Get(rec.id[:]); ok {
		return fmt.Errorf("%w: topic id %x of %s is taken", errCorrupt, rec.id, rec.name)
	}
	e.putTopic(&Topic{
		Name: rec.name, ID: rec.id, Internal: IsInternal(rec.name), Partitions: rec.partitions,
	})
	if key := collisionKey(rec.name); key != nil {
		e.collisions.Insert(key, rec.name)
	}
	e.im.partitions += len(rec.partitions)
	return nil
}

func (e *edit) replayPartitions(rec partitionsRecord) error {
	v, ok := e.ids.Get(rec.topicID[:])
	if !ok {
		return fmt.Errorf("%w: partitions for unknown topic id %x", errCorrupt, rec.topicID)
	}
	t := *v.(*Topic)
	if int(rec.first) != len(t.Partitions) {
		return fmt.Errorf("%w: new partitions of %s start at %d, but it has %d",
			errCorrupt, t.Name, rec.first, len(t.Partitions))
	}
	t.Partitions = slices.Concat(t.Partitions, rec.partitions)
	e.putTopic(&t)
	e.im.partitions += len(rec.partitions)
	return nil
}

func (e *edit) replayRemoveTopic(rec removeTopicRecord) error {
	v, ok := e.ids.Delete(rec.topicID[:])
	if !ok {
		return fmt.Errorf("%w: unknown topic id %x is removed", errCorrupt, rec.topicID)
	}
	t := v.(*Topic)
	e.change.topics = append(e.change.topics, t.Name)
	e.topics.Delete([]byte(t.Name))
	if key := collisionKey(t.Name); key != nil {
		e.collisions.Delete(key)
	}
	e.configs.Delete(configKey(kmsg.ConfigResourceTypeTopic, t.Name))
	e.im.partitions -= len(t.Partitions)
	return nil
}

func (e *edit) replayConfig(rec configRecord) {
	e.change.configs = append(e.change.configs, Resource{rec.resource, rec.name})
	key := configKey(rec.resource, rec.name)
	var values map[string]string
	if v, ok := e.configs.Get(key); ok {
		values = maps.Clone(v.(map[string]string))
	} else {
		values = map[string]string{}
	}
	if rec.value == nil {
		delete(values, rec.key)
	} else {
		values[rec.key] = *rec.value
	}
	if len(values) == 0 {
		e.configs.Delete(key)
		return
	}
	e.configs.Insert(key, values)
}

// records returns the minimal records that reproduce the image, for snapshots. Brokers precede
// topics, because a registration raises leader epochs.
func (im *Image) records() []record {
	var rs []record
	if im.ClusterID != "" {
		rs = append(rs, clusterRecord{im.ClusterID})
	}
	for _, name := range slices.Sorted(maps.Keys(im.features)) {
		rs = append(rs, featureRecord{name, im.features[name]})
	}
	for _, b := range im.brokers {
		rs = append(rs, brokerRecord{*b})
	}
	for t := range im.Topics() {
		rs = append(rs, topicRecord{t.Name, t.ID, t.Partitions})
	}
	it := im.configs.Root().Iterator()
	for k, v, ok := it.Next(); ok; k, v, ok = it.Next() {
		values := v.(map[string]string)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			value := values[key]
			rs = append(rs, configRecord{
				kmsg.ConfigResourceType(int8(k[0])), string(k[1:]), key, &value,
			})
		}
	}
	rs = append(rs, im.Access().records()...)
	if im.nextProducerID > 0 {
		rs = append(rs, producerIDsRecord{-1, -1, im.nextProducerID})
	}
	return rs
}
