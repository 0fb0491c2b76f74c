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
		case topicRecord:
			return omitted[rec.id]
		case configRecord:
			t := im.Topic(rec.name)
			if rec.resource == kmsg.ConfigResourceTypeTopic {
				return t != nil && omitted[t.ID]
			}
		}
		return belongsToNodes(rec)
	}))
}

// EncodeSettings is like EncodeBackup, without the topics and the producer ids. So the result
// rarely changes.
func (im *Image) EncodeSettings() []byte {
	return encodeEntry(1, slices.DeleteFunc(im.records(), func(rec record) bool {
		_, isIDs := rec.(producerIDsRecord)
		return isIDs || belongsToNodes(rec) || isTopicOrBrokerRecord(rec)
	}))
}

func belongsToNodes(rec record) bool {
	switch rec := rec.(type) {
	case levelRecord, intentions, Mirror, brokerRecord, RemoteLog, Bucket, restores, deletedRecord:
		return true
	case *Security: // A backup has the one of Image.WithSecurity instead.
		return rec.Nodes != nil || rec.Shared
	case featureRecord:
		return rec.name == KRaftVersion
	case configRecord:
		return rec.resource == kmsg.ConfigResourceTypeBroker && rec.name != ""
	}
	return false
}

// NextProducerID returns an id above all that have been issued.
func (im *Image) NextProducerID() int64 { return im.nextProducerID }

// DecodeBackup reverses [Image.EncodeBackup] and [Image.EncodeSettings], apart from the policy.
func DecodeBackup(data []byte) (*Image, error) {
	im, err := decodeSnapshot(data)
	if err != nil {
		return nil, err
	}
	return im.WithSecurity(nil), nil
}

// DecodeSecurity returns the policy in a backup, or nil if its cluster had none. It has no nodes.
func DecodeSecurity(data []byte) (*Security, error) {
	im, err := decodeSnapshot(data)
	if err != nil {
		return nil, err
	}
	return im.security, nil
}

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
		a.Tiers = slices.Concat(a.Tiers, logs)
		err = c.Adopt(ctx, a)
	}
	return errors.Join(err, c.Close())
}
