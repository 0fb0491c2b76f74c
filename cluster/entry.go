package cluster

import (
	"encoding/binary"
	"fmt"
	"slices"

	"oncelog/internal/flex"
)

// entryVersion is the version of the frame around the records of one raft entry or snapshot.
const entryVersion = 2

// frameVersion is the version of KRaft's header of a record.
const frameVersion = 1

// encodeEntry encodes the data of a raft entry: a batch of records and the term in which they were
// decided.
func encodeEntry(term uint64, records []record) []byte {
	w := newWriter(64 + 48*len(records))
	for _, rec := range records {
		rec.encode(w)
	}
	header := binary.AppendUvarint([]byte{entryVersion}, term)
	return append(binary.AppendUvarint(header, uint64(w.records)), w.Buf...)
}

// decodeEntry reverses encodeEntry. It also reads entries of version 1.
func decodeEntry(data []byte) (term uint64, records []record, err error) {
	r := &reader{flex.Reader{Src: data}}
	version := r.Byte()
	term = r.Uvarint()
	switch version {
	case legacyEntryVersion:
		records = legacyReader{r}.records()
	case entryVersion:
		records = r.records()
	default:
		r.failNewer("entry version", version)
	}
	if len(r.Src) > 0 {
		r.Fail("bytes after the last record")
	}
	if r.Err != nil {
		return 0, nil, fmt.Errorf("%w: %w", errCorrupt, r.Err)
	}
	return term, records, nil
}

func (r *reader) records() (records []record) {
	var run partitionsRecord // consecutive partitions that are not in records yet
	for n := r.Bounded(r.Uvarint(), 5); n > 0 && r.Err == nil; n-- {
		r.Sized(func() {
			key := r.header()
			if key != keyPartition {
				records = append(run.appendTo(records), r.payload(key))
				run = partitionsRecord{}
				return
			}
			index := r.Int32()
			topicID := r.ID()
			p := r.partition()
			if topicID != run.topicID || int(index) != int(run.first)+len(run.partitions) {
				records = run.appendTo(records)
				run = partitionsRecord{topicID: topicID, first: index}
			}
			run.partitions = append(run.partitions, p)
		})
	}
	return run.appendTo(records)
}

// appendTo adds p to records, as part of the last one if that creates its topic.
func (p partitionsRecord) appendTo(records []record) []record {
	if len(p.partitions) == 0 {
		return records
	}
	p.partitions = slices.Clone(p.partitions) // images would retain the spare capacity
	if last := len(records) - 1; last >= 0 && p.first == 0 {
		if t, ok := records[last].(topicRecord); ok && t.id == p.topicID && t.partitions == nil {
			records[last] = topicRecord{t.name, t.id, p.partitions}
			return records
		}
	}
	return append(records, p)
}

// header reads the header of a record and checks that this release reads its version.
func (r *reader) header() recordKey {
	frame := r.Uvarint()
	key := recordKey(r.Uvarint())
	version := r.Uvarint()
	oldest, newest := key.versions()
	switch {
	case frame != frameVersion:
		r.failNewer("frame version", frame)
	case version < uint64(oldest) || version > uint64(newest):
		r.failNewer("record type and version", [2]uint64{uint64(key), version})
	}
	return key
}

// encodeSnapshot encodes the index of im and the records that reproduce it.
func encodeSnapshot(im *Image) []byte { return encodeEntry(uint64(im.Index), im.records()) }

// decodeSnapshot reverses encodeSnapshot.
func decodeSnapshot(data []byte) (*Image, error) {
	index, records, err := decodeEntry(data)
	if err != nil {
		return nil, err
	}
	return emptyImage().replay(int64(index), records)
}
