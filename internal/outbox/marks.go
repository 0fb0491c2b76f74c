package outbox

import (
	"cmp"
	"maps"
	"slices"
)

// maxMarkBytes bounds the part of a receipt that its marks take.
const maxMarkBytes = 64 << 10

// A Mark says where the relay's records end in one topic. It shows a loss of that topic alone,
// which leaves the receipts as they were.
type Mark struct {
	ID   string `json:"id"`   // CLUSTER/TOPIC, as digests of their ids
	Time int64  `json:"time"` // of the last record, in milliseconds
	Ends []End  `json:"ends"` // by partition
	// Since is the number after which each row's key has chosen among len(Ends) partitions.
	Since int64 `json:"since,omitempty"`
	// Lost is the number of the last row when the topic last had a gap. The receipts up to there
	// no longer show that the topic has their rows.
	Lost int64 `json:"lost,omitempty"`
	// Copied is the number of the last row when the topic was last found with another id. The copy
	// may have holes among the rows up to there.
	Copied int64 `json:"copied,omitempty"`
	// Has may be set during the topic's debt. Each partition has its rows up to that number.
	Has []int64 `json:"has,omitempty"`
	// HasAny is the same for the rows whose partition is not known.
	HasAny int64 `json:"hasAny,omitempty"`
	// HasSince is like Since, for len(Has) partitions.
	HasSince int64 `json:"hasSince,omitempty"`
}

// An End describes the relay's last record in a partition. It is zero if there is none.
type End struct {
	Offset int64  `json:"o,omitempty"` // after the record
	Row    uint32 `json:"r,omitempty"` // a digest of its row's name
	// Epoch is the record's leader epoch. It is NoEpoch once an operator has vouched for a record
	// that is removed.
	Epoch int32 `json:"e,omitempty"`
}

// NoEpoch is a value of End.Epoch.
const NoEpoch = -1

// Marks are by topic. Receipts share them, so only a Clone may be changed.
type Marks map[string]Mark

// Clone returns a copy that is not nil, and shares the slices of the marks.
func (marks Marks) Clone() Marks {
	clone := make(Marks, len(marks))
	maps.Copy(clone, marks)
	return clone
}

// Bytes estimates the size in a receipt.
func (marks Marks) Bytes() (n int) {
	for topic, mark := range marks {
		n += mark.bytes(topic)
	}
	return n
}

func (m Mark) bytes(topic string) int { return len(topic) + 90 + 36*len(m.Ends) + 8*len(m.Has) }

// Trim drops the marks of the topics that were written longest ago, until the rest fit in a
// receipt. It keeps the newest mark, and those of topics with a debt.
func (marks Marks) Trim(debts map[string]int64) (dropped []string) {
	excess := marks.Bytes() - maxMarkBytes
	if excess <= 0 {
		return nil
	}
	topics := slices.SortedFunc(maps.Keys(marks), func(a, b string) int {
		return cmp.Or(cmp.Compare(marks[a].Time, marks[b].Time), cmp.Compare(a, b))
	})
	for _, topic := range topics[:len(topics)-1] {
		if _, owed := debts[topic]; excess > 0 && !owed {
			excess -= marks[topic].bytes(topic)
			delete(marks, topic)
			dropped = append(dropped, topic)
		}
	}
	return dropped
}
