package mirror

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/partition"
	"oncelog/protocol"
)

const (
	// maxRangeItems bounds the runs, offsets and events that a node returns for one window.
	maxRangeItems  = 200_000
	maxRecordBytes = 1 << 30
)

// none is an offset that does not exist.
const none = -1

// A key identifies a partition by the id of its topic.
type key struct {
	Topic string `json:"t"`
	Index int32  `json:"i"`
}

func keyOf(id [16]byte, index int32) key { return key{protocol.UUID(id).String(), index} }

// offsets has an offset for each partition, by topic id. A missing one is 0.
type offsets map[string][]int64

func (o offsets) has(k key) bool { return uint(k.Index) < uint(len(o[k.Topic])) }

func (o offsets) of(k key) int64 {
	if !o.has(k) {
		return 0
	}
	return o[k.Topic][k.Index]
}

// A txnRanges holds what a consistent point needs of one partition between two samples.
type txnRanges struct {
	Key key `json:"key"`
	// Runs lists the runs with a marker first, in the order of their markers.
	Runs   []*run  `json:"runs,omitempty"`
	Events []event `json:"events,omitempty"` // of the transaction log
}

// A run is the part of a transaction in one partition. An offset commit outside a transaction is a
// run without a producer, which is its own marker.
type run struct {
	Producer int64 `json:"p"`
	Epoch    int16 `json:"e"` // of its records
	First    int64 `json:"f"` // none if it has no records
	End      int64 `json:"n"` // after its last record in the window, or 0

	Marker      int64 `json:"m"` // none if it is open
	MarkerEpoch int16 `json:"me"`
	Commits     bool  `json:"c"`

	Offsets []position `json:"o,omitempty"` // the offsets that the run commits for groups

	commit *commit // set by window.identify
}

type position struct {
	Key    key   `json:"k"`
	Offset int64 `json:"o"`
}

// An event is a record of the transaction log.
type event struct {
	Offset int64   `json:"o"`
	ID     []byte  `json:"id"`               // transactional
	Aborts bool    `json:"aborts,omitempty"` // the event is a PrepareAbort
	Commit *commit `json:"commit,omitempty"` // the event is a PrepareCommit
}

// A scan asks for the transaction ranges between two samples.
type scan struct {
	From, To offsets
	// Cold adds the PrepareCommit records that are the latest of their ids before From.
	Cold bool
}

var errIncomplete = errors.New("the source has removed some of its records before they were copied")

// A scanner reads the transaction ranges of one node.
type scanner struct {
	scan
	ctx   context.Context
	im    *cluster.Image
	items int
}

// read returns the transaction ranges of a partition, or nil if there are none.
func (s *scanner) read(k key, replica *partition.Partition) (*txnRanges, error) {
	from := s.From.of(k)
	to := s.To.of(k)
	history := replica.Mirror().History()
	start := replica.Offsets().Start
	isLog := replica.Topic() == cluster.TransactionState
	switch {
	case !s.To.has(k):
		return nil, nil
	case max(start, history.Horizon) > from:
		return nil, errIncomplete
	case s.Cold && isLog:
	case from >= to, history.TxnEnd <= from && !history.Compacted:
		return nil, nil
	default:
		start = from
	}
	e := &txnRanges{Key: k}
	open := map[int64]*run{}
	earlier := map[string]event{}
	next := from
	for b, err := range replica.Batches(start) {
		if err == nil {
			err = s.ctx.Err()
		}
		if err != nil {
			return nil, err
		}
		h := b.Header()
		if h.LastOffset() >= from && next < to {
			if gapIn(&h, next) > 0 {
				return nil, errIncomplete
			}
			next = h.LastOffset() + 1
		}
		if h.BaseOffset >= to {
			break
		}
		if isLog {
			err = s.addEvents(e, earlier, b, from)
		} else {
			err = s.addRun(e, open, b, replica.Topic() == cluster.ConsumerOffsets)
		}
		if err != nil {
			return nil, fmt.Errorf("offset %d: %w", h.BaseOffset, err)
		}
		if s.items > maxRangeItems {
			return nil, errors.New("there are too many transactions between two samples")
		}
	}
	if next < to {
		return nil, errIncomplete
	}
	for _, producer := range slices.Sorted(maps.Keys(open)) {
		e.Runs = append(e.Runs, open[producer])
	}
	for _, id := range slices.Sorted(maps.Keys(earlier)) {
		e.Events = slices.Insert(e.Events, 0, earlier[id])
	}
	return e, nil
}

func (s *scanner) addRun(e *txnRanges, open map[int64]*run, b protocol.Batch, ofGroups bool) error {
	h := b.Header()
	if !h.Transactional() && !ofGroups {
		return nil
	}
	r := open[h.ProducerID]
	if r == nil || !h.Transactional() {
		r = &run{Producer: h.ProducerID, First: none, Marker: none}
		s.items++
	}
	if h.Control() {
		marker, ok, err := controlmarkers.Decode(b)
		if ok {
			r.Marker = h.BaseOffset
			r.MarkerEpoch = h.ProducerEpoch
			r.Commits = marker.Commit
			e.Runs = append(e.Runs, r)
			delete(open, h.ProducerID)
		}
		return err
	}
	r.Epoch = h.ProducerEpoch
	r.End = h.LastOffset() + 1
	if r.First == none {
		r.First = h.BaseOffset
	}
	if h.Transactional() {
		open[h.ProducerID] = r
	} else {
		r.Producer = none
		r.Marker = h.BaseOffset
		e.Runs = append(e.Runs, r)
	}
	if !ofGroups {
		return nil
	}
	return eachRecord(b, func(_ int64, rec protocol.Record) error {
		var k kmsg.OffsetCommitKey
		if !commitsOffset(rec) {
			return nil
		}
		if err := k.ReadFrom(rec.Key); err != nil {
			return err
		}
		if t := s.im.Topic(k.Topic); t != nil {
			offset := int64(binary.BigEndian.Uint64(rec.Value[2:]))
			r.Offsets = append(r.Offsets, position{keyOf(t.ID, k.Partition), offset})
			s.items++
		}
		return nil
	})
}

// hasOffsetKey reports whether a record of a group concerns a committed offset. Those have the key
// versions 0 and 1.
func hasOffsetKey(rec protocol.Record) bool {
	return len(rec.Key) >= 2 && binary.BigEndian.Uint16(rec.Key) <= 1
}

// commitsOffset reports whether a record of a group is a committed offset. Every version of its
// value begins with the offset.
func commitsOffset(rec protocol.Record) bool { return len(rec.Value) >= 10 && hasOffsetKey(rec) }

// addEvents adds the records from an offset on to e, and keeps track of the earlier ones.
func (s *scanner) addEvents(
	e *txnRanges, earlier map[string]event, b protocol.Batch, from int64,
) error {
	return eachRecord(b, func(offset int64, rec protocol.Record) error {
		var k kmsg.TxnMetadataKey
		v := kmsg.NewTxnMetadataValue()
		if len(rec.Key) < 2 || binary.BigEndian.Uint16(rec.Key) != 0 || k.ReadFrom(rec.Key) != nil {
			return nil // a coordinator skips it too
		}
		if rec.Value != nil {
			if err := v.ReadFrom(rec.Value); err != nil {
				return err
			}
		}
		ev := event{Offset: offset, ID: []byte(k.TransactionalID)}
		ev.Aborts = v.State == kmsg.TransactionStatePrepareAbort
		if v.State == kmsg.TransactionStatePrepareCommit {
			ev.Commit = s.commitOf(&v)
		}
		if offset >= from {
			e.Events = append(e.Events, ev)
			s.items++
		} else {
			earlier[k.TransactionalID] = ev
			if ev.Commit == nil {
				delete(earlier, k.TransactionalID)
			}
		}
		return nil
	})
}

func (s *scanner) commitOf(v *kmsg.TxnMetadataValue) *commit {
	c := &commit{Producer: v.ProducerID, Epoch: v.ProducerEpoch}
	c.Counted = v.ClientTransactionVersion < controlmarkers.TransactionV2
	if !c.Counted {
		return c
	}
	for _, listed := range v.Topics {
		for _, index := range listed.Partitions {
			if t := s.im.Topic(listed.Topic); t != nil {
				c.Unmarked = append(c.Unmarked, keyOf(t.ID, index))
			}
		}
	}
	return c
}

func eachRecord(b protocol.Batch, f func(offset int64, rec protocol.Record) error) error {
	if b.Header().Control() {
		return nil
	}
	records := b.Records(maxRecordBytes)
	defer records.Close()
	for records.Next() {
		rec := records.Record()
		if err := f(b.Header().BaseOffset+int64(rec.OffsetDelta), rec); err != nil {
			return err
		}
	}
	return records.Err()
}
