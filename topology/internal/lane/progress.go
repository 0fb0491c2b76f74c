package lane

import (
	"encoding/json"
	"slices"
	"strings"

	"oncelog/topology/internal/table"
)

// Keys of the lane log that are not part of the table.
const (
	reservedPrefix = "\x00"
	ClaimKey       = reservedPrefix + "claim"
	ProgressKey    = reservedPrefix + "batch"
	shapeKey       = reservedPrefix + "type"
	timerPrefix    = reservedPrefix + "timer "
)

// Keys of a stream between stages.
const (
	markKey   = reservedPrefix + "watermark"
	bundleKey = reservedPrefix + "bundle"
)

// IsReserved reports whether key belongs to the library.
func IsReserved(key string) bool { return strings.HasPrefix(key, reservedPrefix) }

// AscendUnreserved is like Table.Ascend without the reserved keys. Only the empty key precedes
// them.
func AscendUnreserved(t table.Table, s table.Span, yield func(string, []byte) bool) error {
	if s.From == "" {
		if value, err := t.Get(""); err != nil || value != nil && !yield("", value) {
			return err
		}
	}
	return t.Ascend(table.Span{From: max(s.From, "\x01"), To: s.To}, yield)
}

// IsInternal reports whether r is one of the library's own records.
func IsInternal(r Record) bool {
	if len(r.Key) == 0 || r.Key[0] != 0 {
		return false
	}
	key := string(r.Key)
	return key == ClaimKey || key == ProgressKey || key == shapeKey || key == markKey ||
		strings.HasPrefix(key, timerPrefix)
}

// Progress is the last record of each transaction in a lane log.
type Progress struct {
	ID   int64 `json:"id"`   // last committed batch
	Next int64 `json:"next"` // input offset after it

	// Cuts and Counts hold the end offset and the number of records of each batch in flight.
	Cuts   []int64 `json:"cuts,omitempty"`
	Counts []int   `json:"counts,omitempty"`

	// Sealed means that batch ID+1 may have had outside effects. Its dead-letter records, at the
	// indexes in Dead, are then written and final.
	Sealed bool  `json:"sealed,omitempty"`
	Dead   []int `json:"dead,omitempty"`

	TimeMillis int64  `json:"time"`  // largest record timestamp so far
	Keys       int64  `json:"keys"`  // size of the table
	InputID    string `json:"input"` // topic id

	// Only a stage with timers or watermarks has these, so v0.5.0 can continue any other.
	Timers      int64             `json:"timers,omitempty"` // timers count as keys
	Watermark   int64             `json:"watermark,omitempty"`
	QuietMillis int64             `json:"quiet,omitempty"`    // how long no record has come
	AheadMillis int64             `json:"ahead,omitempty"`    // a time that was ahead of the clock
	Upstream    map[string][]Mark `json:"upstream,omitempty"` // by stage and lane; immutable

	// Only a stage that sends or reads bundles has these; see sequence.go. The maps are immutable.
	Sent     map[string][]int64 `json:"sent,omitempty"`     // next numbers, by topic and partition
	Received map[string]int64   `json:"received,omitempty"` // next numbers, by writer
	// Another writer may begin at any number.
	Partial bool `json:"partial,omitempty"`

	Proof Proof `json:"-"`
}

// ParseProgress decodes a progress record. The empty string is the progress of a new lane.
func ParseProgress(text string) (p Progress, err error) {
	if text == "" {
		return p, nil
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&p); err != nil {
		return p, Fatalf("cannot read the progress record (%w); if a newer version of the "+
			"library wrote it, upgrade this program", err)
	}
	if !p.valid() {
		return p, Fatalf("the progress record %.200q is inconsistent; %s", text, RenameAdvice)
	}
	return p, nil
}

func (p *Progress) valid() bool {
	if p.ID < 0 || p.Next < 0 || len(p.Cuts) != len(p.Counts) || p.Sealed && len(p.Cuts) == 0 {
		return false
	}
	from := p.Next
	for i, end := range p.Cuts {
		if end <= from || p.Counts[i] < 1 {
			return false
		}
		from = end
	}
	return len(p.Dead) == 0 || p.Sealed && slices.IsSorted(p.Dead)
}

func mustJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}
