package cluster

import "github.com/twmb/franz-go/pkg/kmsg"

// A record is one change to the metadata. Images retain a record's slices, so records are
// immutable.
type record interface {
	// encode writes the change as one or more of KRaft's records.
	encode(w *writer)
}

// recordKey identifies a record type on disk. The values are KRaft's API keys.
type recordKey uint64

const (
	keyBroker           recordKey = 0
	keyRemoveBroker     recordKey = 1
	keyTopic            recordKey = 2
	keyPartition        recordKey = 3
	keyConfig           recordKey = 4
	keyPartitionChange  recordKey = 5
	keyRemoveTopic      recordKey = 9
	keyToken            recordKey = 10
	keyCredential       recordKey = 11
	keyFeature          recordKey = 12
	keyQuota            recordKey = 14
	keyProducerIDs      recordKey = 15
	keyBrokerChange     recordKey = 17
	keyACL              recordKey = 18
	keyRemoveACL        recordKey = 19
	keyRemoveCredential recordKey = 22
	keyRemoveToken      recordKey = 26
	keyClearELR         recordKey = 28

	// KRaft has no records like these.
	keyCluster    recordKey = 10000
	keyRestart    recordKey = 10001
	keyLevel      recordKey = 10002
	keyIntentions recordKey = 10003
	keyMirror     recordKey = 10004
	keyBucket     recordKey = 10005
	keyRemoteLog  recordKey = 10006
	keyRestores   recordKey = 10007
	keyEpoch      recordKey = 10008
	keySecurity   recordKey = 10009
	keyOverlap    recordKey = 10010
	keySettings   recordKey = 10011
	keyDeleted    recordKey = 10012
)

// The payload versions that are not 0.
const (
	brokerVersion    = 4
	partitionVersion = 2 // also of a partition change
)

// versions returns the range of payload versions that this release reads.
func (k recordKey) versions() (oldest, newest int) {
	switch k {
	case keyBroker:
		return brokerVersion, brokerVersion
	case keyPartition, keyPartitionChange:
		return partitionVersion, partitionVersion
	case keyBrokerChange:
		return 0, 3
	}
	return 0, 0
}

// payload decodes any record but a partition, which reader.records merges with its neighbors.
func (r *reader) payload(key recordKey) (rec record) {
	switch key {
	case keyBroker:
		return r.broker()
	case keyBrokerChange:
		return r.brokerChange()
	case keyPartitionChange:
		return r.partitionChange()
	case keyRemoveBroker:
		rec = removeBrokerRecord{r.Int32(), r.Int64()}
	case keyTopic:
		rec = topicRecord{name: r.Text(), id: r.ID()}
	case keyConfig:
		rec = configRecord{kmsg.ConfigResourceType(r.Byte()), r.Text(), r.Text(), r.Optional()}
	case keyRemoveTopic:
		rec = removeTopicRecord{r.ID()}
	case keyToken:
		rec = r.token()
	case keyCredential:
		rec = r.credential()
	case keyFeature:
		rec = featureRecord{r.Text(), r.Int16()}
	case keyQuota:
		rec = r.quota()
	case keyProducerIDs:
		rec = producerIDsRecord{r.Int32(), r.Int64(), r.Int64()}
	case keyACL:
		rec = aclRecord{r.ID(), r.acl(r.Text)}
	case keyRemoveACL:
		rec = removeACLRecord{r.ID()}
	case keyRemoveCredential:
		rec = credentialRecord{r.Text(), int8(r.Byte()), nil}
	case keyRemoveToken:
		rec = removeTokenRecord{r.Text()}
	case keyClearELR:
		rec = clearELRRecord{r.Text()}
	case keyCluster:
		rec = clusterRecord{r.Text()}
	case keyRestart:
		rec = restartRecord{r.Int32()}
	case keyLevel:
		rec = r.level()
	case keyIntentions:
		rec = readJSON[intentions](r, "intentions:")
	case keyMirror:
		rec = readJSON[Mirror](r, "mirror:")
	case keyBucket:
		rec = readJSON[Bucket](r, "bucket:")
	case keyRestores:
		rec = readJSON[restores](r, "restores:")
	case keySecurity:
		rec = new(readJSON[Security](r, "security:"))
	case keyOverlap:
		rec = readJSON[Overlap](r, "overlap:")
	case keySettings:
		rec = readJSON[sharedSettings](r, "settings:")
	case keyDeleted:
		rec = readJSON[deletedRecord](r, "deleted topic:")
	case keyEpoch:
		rec = epochRecord{r.ID(), r.Int32(), r.Int32()}
	case keyRemoteLog:
		rec = r.remoteLog()
	default:
		r.failNewer("record type", key)
	}
	r.tags(nil)
	return rec
}

// plain writes a record of version 0 that has no tagged fields.
func (w *writer) plain(key recordKey, fields func()) {
	w.record(key, 0, func() {
		fields()
		w.Tags()
	})
}

type (
	// clusterRecord sets the cluster id. It is always the first record.
	clusterRecord struct{ clusterID string }

	// featureRecord sets the finalized level of a feature; level 0 disables it.
	featureRecord struct {
		name  string
		level int16
	}

	// topicRecord creates a topic with its partitions.
	topicRecord struct {
		name       string
		id         [16]byte
		partitions []Partition
	}

	// removeTopicRecord deletes a topic and its configs.
	removeTopicRecord struct{ topicID [16]byte }

	// configRecord sets one dynamic config of one resource; a nil value removes it.
	configRecord struct {
		resource kmsg.ConfigResourceType
		name     string
		key      string
		value    *string
	}

	// producerIDsRecord allocates a block of producer ids to a broker. All ids below next are then
	// allocated.
	producerIDsRecord struct {
		brokerID    int32
		brokerEpoch int64
		next        int64
	}
)

func (c clusterRecord) encode(w *writer) { w.plain(keyCluster, func() { w.Text(c.clusterID) }) }

func (f featureRecord) encode(w *writer) {
	w.plain(keyFeature, func() {
		w.Text(f.name)
		w.Int16(f.level)
	})
}

func (t topicRecord) encode(w *writer) {
	w.plain(keyTopic, func() {
		w.Text(t.name)
		w.ID(t.id)
	})
	partitionsRecord{t.id, 0, t.partitions}.encode(w)
}

func (t removeTopicRecord) encode(w *writer) { w.plain(keyRemoveTopic, func() { w.ID(t.topicID) }) }

func (c configRecord) encode(w *writer) {
	w.plain(keyConfig, func() {
		w.Byte(byte(c.resource))
		w.Text(c.name)
		w.Text(c.key)
		w.Optional(c.value)
	})
}

func (p producerIDsRecord) encode(w *writer) {
	w.plain(keyProducerIDs, func() {
		w.Int32(p.brokerID)
		w.Int64(p.brokerEpoch)
		w.Int64(p.next)
	})
}
