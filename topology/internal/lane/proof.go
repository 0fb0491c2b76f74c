package lane

import (
	"encoding/json"
	"slices"

	"github.com/cespare/xxhash/v2"

	"oncelog/topology/internal/table"
)

// proofHeader is the header of a progress record that holds its Proof. v0.5.0 ignores it.
const proofHeader = "proof"

// A Proof ties a progress record to what lies outside of its log: a local table, the input, and the
// target of an Outside stage. Any of them may outlive a log that goes back, or go back itself.
type Proof struct {
	Sum uint64 `json:"sum"` // see sumOf

	// The input had a record of leader epoch Epoch just before the offset Read, unless that is 0.
	Read  int64  `json:"read,omitempty"`
	Epoch int32  `json:"epoch,omitempty"`
	Last  uint32 `json:"last,omitempty"` // the fingerprint of that record

	// Lanes is the number of input partitions at the first start of a stage that begins at the end.
	Lanes int32 `json:"lanes,omitempty"`

	// Only an Outside stage has these.
	Cluster string `json:"cluster,omitempty"` // in which its batch ids were issued
	UsedID  int64  `json:"used,omitempty"`    // an id that the log has lost
}

// noteRead records the last record of a batch that has been cut in this session.
func (p *Proof) noteRead(b *batch) {
	if b.read > p.Read {
		p.Read = b.read
		p.Epoch = b.epoch
		p.Last = b.fingerprint
	}
}

// fingerprintOf tells records apart that have had the same offset.
func fingerprintOf(r *Record) uint32 {
	return uint32(xxhash.Sum64(r.Key) + 3*xxhash.Sum64(r.Value) + uint64(r.TimeMillis))
}

// proofOf returns that of a table's last progress record, if it has one.
func proofOf(p table.Position) (proof Proof, ok bool) {
	if json.Unmarshal([]byte(p.Proof), &proof) != nil {
		return Proof{}, false
	}
	return proof, true
}

// sumOf returns the sum of a table's entries and its type.
func sumOf(entries uint64, shape string) uint64 {
	return entries + table.Hash(shapeKey, []byte(shape))
}

// Resume returns the offset from which a log must be read to prove a local copy of its table. ok is
// false if the copy cannot be proven. Only a progress record that is read from there on counts.
func Resume(p table.Position, logID string) (from int64, ok bool) {
	return p.ProgressOffset, p.LogID == logID && p.Proof != ""
}

// HasProgress reports whether one of the records is a progress record.
func HasProgress(records []Record) bool {
	return slices.ContainsFunc(records, func(r Record) bool { return string(r.Key) == ProgressKey })
}

// Matches reports whether a table has the contents that its last progress record describes. Without
// a proof, only the number of keys can be compared.
func Matches(t table.Table, progress Progress) (matches, proven bool) {
	position, size := t.State()
	proof, proven := proofOf(position)
	return size.Keys == progress.Keys &&
		(!proven || proof.Sum == sumOf(size.Sum, position.Shape)), proven
}
