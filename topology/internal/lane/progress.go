package lane

import (
	"encoding/json"
	"slices"
	"strings"
)

// Keys of the lane log that are not part of the table.
const (
	reservedPrefix = "\x00"
	ClaimKey       = reservedPrefix + "claim"
	ProgressKey    = reservedPrefix + "batch"
	shapeKey       = reservedPrefix + "type"
)

// IsInternal reports whether r is one of a lane log's own records.
func IsInternal(r Record) bool {
	return string(r.Key) == ClaimKey || string(r.Key) == ProgressKey || string(r.Key) == shapeKey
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
