package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// EncodeBackup returns the part of the metadata that does not belong to the nodes: topics,
// features, producer ids, Access, and all settings but those of single brokers. It leaves out the
// topics whose ids are in omitted.
func (im *Image) EncodeBackup(omitted map[[16]byte]bool) []byte {
	return encodeEntry(uint64(im.Index), slices.DeleteFunc(im.records(), func(rec record) bool {
		switch rec := rec.(type) {
		case levelRecord, intentions, Mirror, brokerRecord, RemoteLog, Bucket:
			return true
		case topicRecord:
			return omitted[rec.id]
		case featureRecord:
			return rec.name == KRaftVersion
		case configRecord:
			t := im.Topic(rec.name)
			return rec.resource == kmsg.ConfigResourceTypeBroker && rec.name != "" ||
				rec.resource == kmsg.ConfigResourceTypeTopic && t != nil && omitted[t.ID]
		}
		return false
	}))
}

// NextProducerID returns an id above all that have been issued.
func (im *Image) NextProducerID() int64 { return im.nextProducerID }

// DecodeBackup reverses [Image.EncodeBackup].
func DecodeBackup(data []byte) (*Image, error) { return decodeSnapshot(data) }

// Restore creates the metadata of a single node in the empty o.Dir. Topics and producer ids come
// from a, their tiers from logs, and everything else from a backup.
func Restore(ctx context.Context, o Options, backup *Image, a Adoption, logs []RemoteLog) error {
	c, err := Open(o)
	if err != nil {
		return err
	}
	err = c.propose(ctx, func(d *decider) []record {
		return append(d.format(a.ClusterID), slices.DeleteFunc(backup.records(),
			func(rec record) bool {
				_, isID := rec.(clusterRecord)
				return isID || isTopicOrBrokerRecord(rec)
			})...)
	})
	if err == nil {
		err = c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
			records, err := d.adopt(a)
			for _, l := range logs {
				l.Passed = ownIndex
				records = append(records, l)
			}
			return records, err
		})
	}
	return errors.Join(err, c.Close())
}
