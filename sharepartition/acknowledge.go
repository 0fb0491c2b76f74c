package sharepartition

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The acknowledgement types.
const (
	ackGap int8 = iota // the offset has no record for the application
	ackAccept
	ackRelease
	ackReject
	ackRenew // KIP-1222
)

// An Acknowledgement has one type for a range of offsets, or one for each.
type Acknowledgement struct {
	First, Last int64
	Types       []int8
}

// WellFormed reports whether acks are in order and have valid types. Renewals are valid only in a
// request that announces them.
func WellFormed(acks []Acknowledgement, renewals bool) bool {
	for i, a := range acks {
		if a.First > a.Last || i > 0 && a.First < acks[i-1].Last || len(a.Types) == 0 ||
			len(a.Types) > 1 && int64(len(a.Types)-1) != a.Last-a.First {
			return false
		}
		for _, t := range a.Types {
			if t < ackGap || t > ackRenew || t == ackRenew && !renewals {
				return false
			}
		}
	}
	return true
}

// A refusal is an error code with Kafka's message.
type refusal struct {
	code    *kerr.Error
	message string
}

func (r *refusal) Error() string { return r.message }
func (r *refusal) Unwrap() error { return r.code }

var (
	errNotInFlight = &refusal{kerr.InvalidRecordState,
		"Batch record not found. The request batch offsets are not found in the cache."}
	errFirstPastEnd = &refusal{kerr.InvalidRequest,
		"Batch record not found. The first offset in request is past acquired records."}
	errLastPastEnd = &refusal{kerr.InvalidRequest,
		"Batch record not found. The last offset in request is past acquired records."}
	errBatchOwner  = &refusal{kerr.InvalidRecordState, "Member is not the owner of batch record"}
	errOffsetOwner = &refusal{kerr.InvalidRecordState, "Member is not the owner of offset"}
	errBatchState  = &refusal{kerr.InvalidRecordState,
		"The batch cannot be acknowledged. The batch is not in the acquired state."}
	errOffsetState = &refusal{kerr.InvalidRecordState,
		"The offset cannot be acknowledged. The offset is not acquired."}
	errUnderWay = &refusal{kerr.InvalidRecordState,
		"The record state is invalid. The acknowledgement of delivery could not be completed."}
	errNoRenewal = &refusal{kerr.InvalidRecordState,
		"Renewing acquisition locks is not enabled for the group."}
)

// ackCounts holds the number of records by acknowledgement type.
type ackCounts [ackRenew + 1]int64

// needsWrite reports whether any of the acknowledgements takes effect only with the next write.
func (t ackCounts) needsWrite() bool { return t != ackCounts{ackRenew: t[ackRenew]} }

// acknowledge applies all of acks, which must be well formed, or none. Offsets below the start are
// skipped, so that a retry of a successful request succeeds too.
func (m *machine) acknowledge(
	member string, acks []Acknowledgement, l *Limits, now time.Time,
) (t ackCounts, err error) {
	runs := make([]run, 0, 8)
	for _, a := range acks {
		if a.Last < m.start {
			continue
		}
		if err := m.checkOwner(member, a); err != nil {
			return t, err
		}
		if n := len(runs); n > 0 && a.First <= runs[n-1].last {
			return t, errUnderWay
		}
		for i, kind := range a.Types {
			r := run{a.First + int64(i), a.First + int64(i), kind}
			if len(a.Types) == 1 {
				r.last = a.Last
			}
			switch n := len(runs); {
			case kind == ackRenew && !l.Renewable:
				return t, errNoRenewal
			case n > 0 && runs[n-1].kind == kind && runs[n-1].last+1 == r.first:
				runs[n-1].last = r.last
			default:
				runs = append(runs, r)
			}
		}
	}
	m.update(runs, func(s *span, kind int8) {
		t[kind] += s.len()
		switch kind {
		case ackRenew:
			s.deadline = now.Add(l.LockDuration)
			return
		case ackGap:
			s.next = archived
		case ackAccept:
			s.next = acknowledged
		case ackRelease:
			s.next = l.released(s.count)
		case ackReject:
			s.next = l.undeliverable()
			s.rejected = l.DeadLetters
		}
		s.write = m.writes + 1
		m.note(s, s.next)
	})
	return t, nil
}

// checkOwner returns an error unless member may acknowledge every offset of a from the start on.
func (m *machine) checkOwner(member string, a Acknowledgement) error {
	switch {
	case len(m.spans) == 0:
		return errNotInFlight
	case a.First >= m.end:
		return errFirstPastEnd
	case a.Last >= m.end:
		return errLastPastEnd
	}
	for i := m.find(a.First); i < len(m.spans) && m.spans[i].first <= a.Last; i++ {
		s := &m.spans[i]
		whole := s.len() == s.size // Kafka tracks any other batch by offset
		switch {
		case s.state != acquired && whole:
			return errBatchState
		case s.state != acquired:
			return errOffsetState
		case s.owner != member && whole:
			return errBatchOwner
		case s.owner != member:
			return errOffsetOwner
		case s.write != 0:
			return errUnderWay
		}
	}
	return nil
}
