package cluster

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// Entries and snapshots of version 1 are read, but never written. Only single nodes wrote them.
// Their records about brokers and directories imply the changes of partitions, so their replay
// must never change.
//
//	record: | kind u8 | version u8 = 0 | length uvarint | payload |

const legacyEntryVersion = 1

// legacyRecord is a record of version 1 that has no equivalent in version 2.
type legacyRecord func(e *edit) error

func (legacyRecord) encode(*writer) { panic("a record of entry version 1 cannot be written") }

// legacyReader replaces the encodings that differ in version 1: integers are varints, and strings
// and lists start with their length.
type legacyReader struct{ *reader }

func (r legacyReader) records() (records []record) {
	for n := r.Count(3); n > 0 && r.Err == nil; n-- {
		kind := r.Byte()
		version := r.Byte()
		if version > 0 {
			r.failNewer("record kind and version", [2]byte{kind, version})
		}
		r.Sized(func() { records = append(records, r.payload(kind)) })
	}
	return records
}

func (r legacyReader) payload(kind byte) record {
	switch kind {
	case 1:
		return clusterRecord{r.Text()}
	case 2:
		return featureRecord{r.Text(), r.Int16()}
	case 3:
		return legacyRegister(r.broker())
	case 4:
		return topicRecord{r.Text(), r.ID(), flex.ReadList(r.Count(6), r.partition)}
	case 5:
		return partitionsRecord{r.ID(), r.Int32(), flex.ReadList(r.Count(6), r.partition)}
	case 6:
		return removeTopicRecord{r.ID()}
	case 7:
		return configRecord{kmsg.ConfigResourceType(r.Byte()), r.Text(), r.Text(), r.Optional()}
	case 8:
		return producerIDsRecord{r.Int32(), r.Int64(), r.Int64()}
	case 9:
		return r.quota()
	case 10:
		return r.credential()
	case 11:
		return legacyUnregister(r.Int32())
	case 12:
		return legacyAssign(r.ID(), r.Int32(), r.Int32(), r.ID())
	case 13:
		return legacySetLogDirs(r.Int32(), r.IDs())
	case 14:
		rec := addACL(r.acl(r.Text))
		if !r.Bool() {
			return removeACLRecord{rec.id}
		}
		return rec
	case 15:
		return tokenRecord{DelegationToken{
			ID: r.Text(), Owner: r.Text(), Requester: r.Text(),
			Renewers:    flex.ReadList(r.Count(1), r.Text),
			IssueMillis: r.Int64(), ExpiryMillis: r.Int64(), MaxMillis: r.Int64(),
		}}
	case 16:
		return removeTokenRecord{r.Text()}
	}
	r.failNewer("record kind", kind)
	return nil
}

// varint reads an integer that must fit the given number of bits.
func (r legacyReader) varint(bits int) int64 {
	v, n := binary.Varint(r.Src)
	if n <= 0 || v<<(64-bits)>>(64-bits) != v {
		r.Fail("bad varint")
		return 0
	}
	r.Src = r.Src[n:]
	return v
}

func (r legacyReader) Int16() int16       { return int16(r.varint(16)) }
func (r legacyReader) Int32() int32       { return int32(r.varint(32)) }
func (r legacyReader) Int64() int64       { return r.varint(64) }
func (r legacyReader) Count(size int) int { return r.Bounded(r.Uvarint(), size) }
func (r legacyReader) Text() string       { return string(r.Bytes(r.Uvarint())) }
func (r legacyReader) Int32s() []int32    { return flex.ReadList(r.Count(1), r.Int32) }
func (r legacyReader) IDs() [][16]byte    { return flex.ReadList(r.Count(16), r.ID) }

func (r legacyReader) partition() Partition {
	p := Partition{
		Leader: r.Int32(), LeaderEpoch: r.Int32(), PartitionEpoch: r.Int32(),
		Replicas: r.Int32s(), ISR: r.Int32s(), Directories: r.IDs(),
	}
	p.swapLegacyISR()
	return p
}

func (r legacyReader) broker() Broker {
	return Broker{
		ID: r.Int32(), Epoch: r.Int64(), Incarnation: r.ID(),
		Endpoints: flex.ReadList(r.Count(4), func() Endpoint {
			return Endpoint{r.Text(), r.Text(), r.Int32(), r.Text()}
		}),
		Rack: r.Optional(), Fenced: r.Bool(), LogDirs: r.IDs(),
	}
}

func (r legacyReader) quota() quotaRecord {
	part := func() QuotaPart { return QuotaPart{r.Text(), r.Optional()} }
	q := quotaRecord{entity: flex.ReadList(r.Count(2), part), key: r.Text()}
	if r.Bool() {
		q.value = new(math.Float64frombits(r.Fixed(8)))
	}
	return q
}

func (r legacyReader) credential() credentialRecord {
	c := credentialRecord{user: r.Text(), mechanism: int8(r.Byte())}
	if r.Bool() {
		c.credential = &ScramCredential{
			[]byte(r.Text()), []byte(r.Text()), []byte(r.Text()), r.Int32(),
		}
	}
	return c
}

// swapLegacyISR converts a partition from or to version 1, where a partition without a leader has
// its eligible leaders in the ISR.
func (p *Partition) swapLegacyISR() {
	if p.Leader < 0 {
		p.ISR, p.ELR = p.ELR, p.ISR
	}
}

// legacyChange applies change, in the terms of version 1, to the partitions that the broker leads
// or could lead.
func (e *edit) legacyChange(id int32, change func(p *Partition)) {
	e.changePartitions(
		func(p *Partition) bool {
			return p.Leader == id || slices.Contains(p.ISR, id) || slices.Contains(p.ELR, id)
		},
		func(p *Partition) {
			p.swapLegacyISR()
			change(p)
			p.swapLegacyISR()
		})
}

// updateLegacyLeader leaves p without a leader while the replica of b is offline.
func (p *Partition) updateLegacyLeader(b *Broker) {
	usable := b.canUse(p.Directory(b.ID))
	switch {
	case p.Leader == b.ID && !usable:
		p.Leader = noLeader
	case p.Leader < 0 && usable && slices.Contains(p.ISR, b.ID):
		p.Leader = b.ID
	default:
		return
	}
	p.LeaderEpoch++
	p.PartitionEpoch++
}

// legacyRegister registers a broker. If it was registered before, it has restarted.
func legacyRegister(b Broker) legacyRecord {
	return func(e *edit) error {
		known := e.im.Broker(b.ID) != nil
		e.replayBroker(brokerRecord{broker: b})
		if !known {
			return nil
		}
		err := e.replayRestart(restartRecord{b.ID})
		e.legacyChange(b.ID, func(p *Partition) { p.updateLegacyLeader(&b) })
		return err
	}
}

// legacyUnregister removes a broker. Its partitions lose their leader, and it leaves every ISR
// that has another member.
func legacyUnregister(id int32) legacyRecord {
	return func(e *edit) error {
		e.legacyChange(id, func(p *Partition) {
			if len(p.ISR) > 1 || p.Leader == id {
				p.PartitionEpoch++
			}
			if len(p.ISR) > 1 {
				p.ISR = without(p.ISR, id)
			}
			if p.Leader == id {
				p.Leader = noLeader
				p.LeaderEpoch++
			}
		})
		return e.replayRemoveBroker(removeBrokerRecord{id: id})
	}
}

// legacyAssign assigns a broker's replica to a log directory.
func legacyAssign(topicID [16]byte, index, brokerID int32, dir [16]byte) legacyRecord {
	return func(e *edit) error {
		p, err := e.ownPartition(topicID, index)
		if err != nil {
			return err
		}
		if !slices.Contains(p.Replicas, brokerID) {
			return fmt.Errorf("%w: a directory for %x-%d on broker %d, which has no replica of it",
				errCorrupt, topicID, index, brokerID)
		}
		p.setDirectory(brokerID, dir)
		p.PartitionEpoch++
		if b := e.im.Broker(brokerID); b != nil {
			p.swapLegacyISR()
			p.updateLegacyLeader(b)
			p.swapLegacyISR()
		}
		return nil
	}
}

// legacySetLogDirs replaces the list of a broker's usable log directories.
func legacySetLogDirs(id int32, dirs [][16]byte) legacyRecord {
	return func(e *edit) error {
		old, err := e.registered(id)
		if err != nil {
			return err
		}
		b := *old
		b.LogDirs = dirs
		e.im.brokers = withBroker(e.im.brokers, id, &b)
		e.legacyChange(id, func(p *Partition) { p.updateLegacyLeader(&b) })
		return nil
	}
}
