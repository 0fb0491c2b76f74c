package cluster

import (
	"fmt"
	"maps"
	"slices"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
)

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
	aclsByID    *iradix.Txn
	owned       map[[16]byte]*Topic // copies that no image has yet, by id
	change      *change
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
		aclsByID:    im.aclsByID.Txn(),
		owned:       map[[16]byte]*Topic{},
		change:      &change{from: im.Index},
	}
	e.im.Index = index
	return e
}

// commit ends the edit and returns the new image.
func (e *edit) commit() *Image {
	e.im.topics = e.topics.Commit()
	e.im.ids = e.ids.Commit()
	e.im.collisions = e.collisions.Commit()
	e.im.configs = e.configs.Commit()
	e.im.quotas = e.quotas.Commit()
	e.im.credentials = e.credentials.Commit()
	e.im.aclsByID = e.aclsByID.Commit()
	e.im.history = e.im.history.with(e.change)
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
	case levelRecord:
		e.im.level = rec.level
	case intentions:
		e.im.intentions = rec
	case Mirror:
		e.im.mirror = rec
	case Bucket:
		e.im.bucket = rec
	case restores:
		e.im.restores = rec
	case deletedRecord:
		e.im.deletions.replay(rec)
	case *Security:
		e.im.security = rec
	case Overlap:
		e.im.overlaps = e.im.overlaps.with(rec)
	case sharedSettings:
		e.im.settings = rec
	case RemoteLog:
		e.replayRemoteLog(rec)
	case featureRecord:
		e.replayFeature(rec)
	case brokerRecord:
		e.replayBroker(rec)
	case removeBrokerRecord:
		return e.replayRemoveBroker(rec)
	case brokerChangeRecord:
		return e.replayBrokerChange(rec)
	case restartRecord:
		return e.replayRestart(rec)
	case partitionChangeRecord:
		return e.replayPartitionChange(rec)
	case epochRecord:
		return e.replayEpoch(rec)
	case clearELRRecord:
		return e.replayClearELR(rec)
	case legacyRecord:
		return rec(e)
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
		return e.replayACL(rec)
	case removeACLRecord:
		e.replayRemoveACL(rec)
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
	e.im.disabled = slices.DeleteFunc(slices.Clone(e.im.disabled),
		func(name string) bool { return name == rec.name })
	if rec.level == 0 {
		delete(e.im.features, rec.name)
		e.im.disabled = append(e.im.disabled, rec.name)
		slices.Sort(e.im.disabled)
		return
	}
	e.im.features[rec.name] = rec.level
}

// own returns a version of t that this edit may modify. It copies the partitions once per edit.
func (e *edit) own(t *Topic) *Topic {
	if e.owned[t.ID] == t {
		return t
	}
	next := *t
	next.Partitions = slices.Clone(t.Partitions)
	e.owned[t.ID] = &next
	e.putTopic(&next)
	return &next
}

func (e *edit) ownTopic(id [16]byte) (*Topic, error) {
	v, ok := e.ids.Get(id[:])
	if !ok {
		return nil, fmt.Errorf("%w: unknown topic id %x is changed", errCorrupt, id)
	}
	return e.own(v.(*Topic)), nil
}

func (e *edit) ownPartition(topicID [16]byte, index int32) (*Partition, error) {
	t, err := e.ownTopic(topicID)
	if err != nil {
		return nil, err
	}
	if index < 0 || int(index) >= len(t.Partitions) {
		return nil, fmt.Errorf("%w: partition %d of %s is changed, but it has %d",
			errCorrupt, index, t.Name, len(t.Partitions))
	}
	return &t.Partitions[index], nil
}

// changePartitions applies change to each partition that satisfies match.
func (e *edit) changePartitions(match func(*Partition) bool, change func(*Partition)) {
	// The tree must not change during its iteration.
	for _, t := range slices.Collect(treeValues[*Topic](e.topics.Root())) {
		e.changeTopic(t, match, change)
	}
}

func (e *edit) changeTopic(t *Topic, match func(*Partition) bool, change func(*Partition)) {
	if !t.any(match) {
		return
	}
	t = e.own(t)
	for i := range t.Partitions {
		if p := &t.Partitions[i]; match(p) {
			change(p)
		}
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
	e.im.deletions.remove(rec.id)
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
	e.removeRemoteLogs(t)
	e.removeRestore(t.ID)
	e.im.deletions.forgetUndeleted(t.ID)
	e.im.partitions -= len(t.Partitions)
	return nil
}

func (e *edit) replayConfig(rec configRecord) {
	e.change.configs = append(e.change.configs, Resource{rec.resource, rec.name})
	key := configKey(rec.resource, rec.name)
	values := map[string]string{}
	if v, ok := e.configs.Get(key); ok {
		values = maps.Clone(v.(map[string]string))
	}
	tiered := rec.resource == kmsg.ConfigResourceTypeTopic && EnablesTier(values)
	if rec.value == nil {
		delete(values, rec.key)
	} else {
		values[rec.key] = *rec.value
	}
	if tiered && !EnablesTier(values) {
		e.dropTier(rec.name)
	}
	if len(values) == 0 {
		e.configs.Delete(key)
		return
	}
	e.configs.Insert(key, values)
}

// records returns the minimal records that reproduce the image, for snapshots.
func (im *Image) records() []record {
	var rs []record
	if im.ClusterID != "" {
		rs = append(rs, clusterRecord{im.ClusterID})
	}
	if im.level > 0 {
		rs = append(rs, levelRecord{im.level})
	}
	if im.level >= quorum.ManagedLevel {
		rs = append(rs, im.intentions)
	}
	if im.mirror.Phase != NoMirror {
		rs = append(rs, im.mirror)
	}
	for _, name := range slices.Sorted(maps.Keys(im.features)) {
		rs = append(rs, featureRecord{name, im.features[name]})
	}
	for _, name := range im.disabled {
		rs = append(rs, featureRecord{name, 0})
	}
	for _, b := range im.brokers {
		rs = append(rs, brokerRecord{broker: *b})
	}
	for t := range im.Topics() {
		rs = append(rs, topicRecord{t.Name, t.ID, t.Partitions})
	}
	it := im.configs.Root().Iterator()
	for k, v, ok := it.Next(); ok; k, v, ok = it.Next() {
		values := v.(map[string]string)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			rs = append(rs, configRecord{
				kmsg.ConfigResourceType(int8(k[0])), string(k[1:]), key, new(values[key]),
			})
		}
	}
	if len(im.settings) > 0 {
		rs = append(rs, im.settings)
	}
	if len(im.restores) > 0 {
		rs = append(rs, im.restores)
	}
	rs = append(rs, im.deletions.records()...)
	if im.bucket != (Bucket{}) {
		rs = append(rs, im.bucket)
	}
	for l := range im.RemoteLogs() {
		rs = append(rs, *l)
	}
	if im.security != nil {
		rs = append(rs, im.security)
	}
	rs = append(rs, im.Access().records()...)
	for _, o := range im.overlaps { // A later credential would end its overlap.
		rs = append(rs, o)
	}
	if im.nextProducerID > 0 {
		rs = append(rs, producerIDsRecord{-1, -1, im.nextProducerID})
	}
	return rs
}
