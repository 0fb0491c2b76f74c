package cluster

import (
	"encoding/binary"
	"slices"
)

// entryVersion is the version of the frame around the records of one raft entry or snapshot.
const entryVersion = 2

// frameVersion is the version of KRaft's header of a record.
const frameVersion = 1

// encodeEntry encodes the data of a raft entry: a batch of records and the term in which they were
// decided.
func encodeEntry(term uint64, records []record) []byte {
	w := writer{b: make([]byte, 0, 64+48*len(records))}
	for _, rec := range records {
		rec.encode(&w)
	}
	header := binary.AppendUvarint([]byte{entryVersion}, term)
	return append(binary.AppendUvarint(header, uint64(w.records)), w.b...)
}

// decodeEntry reverses encodeEntry. It also reads entries of version 1.
func decodeEntry(data []byte) (term uint64, records []record, err error) {
	r := &reader{src: data}
	version := r.byte()
	term = r.uvarint()
	switch version {
	case legacyEntryVersion:
		records = legacyReader{r}.records()
	case entryVersion:
		records = r.records()
	default:
		r.failNewer("entry version", version)
	}
	if len(r.src) > 0 {
		r.fail("bytes after the last record")
	}
	if r.err != nil {
		return 0, nil, r.err
	}
	return term, records, nil
}

func (r *reader) records() (records []record) {
	var run partitionsRecord // consecutive partitions that are not in records yet
	for n := r.bounded(r.uvarint(), 5); n > 0 && r.err == nil; n-- {
		r.sized(func() {
			key := r.header()
			if key != keyPartition {
				records, run = append(run.appendTo(records), r.payload(key)), partitionsRecord{}
				return
			}
			index, topicID, p := r.int32(), r.id(), r.partition()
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
	frame, key, version := r.uvarint(), recordKey(r.uvarint()), r.uvarint()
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
