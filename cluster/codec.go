package cluster

import (
	"fmt"

	"oncelog/cluster/raftstore"
	"oncelog/internal/flex"
)

// errCorrupt reports a log entry or snapshot that cannot be decoded or replayed.
var errCorrupt = raftstore.ErrCorrupt

// writer encodes records. It is owned by one goroutine.
type writer struct {
	flex.Writer
	records int // number of records in Buf
}

func newWriter(capacity int) *writer {
	return &writer{Writer: flex.Writer{Buf: make([]byte, 0, capacity)}}
}

// record writes one record. fields writes its payload, including the tagged fields.
func (w *writer) record(key recordKey, version int, fields func()) {
	w.records++
	w.Sized(func() {
		w.Uvarint(frameVersion)
		w.Uvarint(int(key))
		w.Uvarint(version)
		fields()
	})
}

// reader decodes records.
type reader struct{ flex.Reader }

// failNewer rejects a value that only a later release can have written.
func (r *reader) failNewer(what string, value any) {
	r.Fail(fmt.Sprintf("%s %v is unknown: written by a newer broker", what, value))
}

// tags is like Tags, but rejects unknown tags, because the next snapshot would drop them.
func (r *reader) tags(field func(tag uint64) bool) {
	r.Tags(func(tag uint64) bool {
		if field == nil || !field(tag) {
			r.failNewer("tag", tag)
		}
		return true
	})
}
