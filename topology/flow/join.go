package flow

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/topology"
)

// A Pair is two values with the same key.
type Pair[L, R any] struct {
	Left  L
	Right R
}

// Joined holds the results of [Join].
type Joined[L, R any] struct {
	// Pairs has each pair as soon as both records have come. It has the later of their times, and
	// the headers of the one that came second.
	Pairs *Flow[Pair[L, R]]
	// LeftOnly and RightOnly have each record without a partner, once none can come any more.
	// Its time is then the last that a partner could have had, so it delays no later window.
	LeftOnly  *Flow[L]
	RightOnly *Flow[R]
}

// Join pairs each record of left with each record of right that has the same key, and a time that
// differs by at most within. A record is late if it is more than grace behind the watermark.
// Tombstones are ignored, and a record without a key has no partner. The stage has as many lanes as
// left says.
func Join[L, R any](
	left *Flow[L], right *Flow[R], name string, within, grace time.Duration,
) Joined[L, R] {
	t := left.stage.topology
	err := cmp.Or(checkSpan("time to join within", within), checkSpan("grace period", grace))
	if right.stage.topology != t {
		err = errors.New("its flows belong to different topologies")
	}
	if err != nil {
		t.Fail(fmt.Errorf("stage %s: %w", name, err))
	}
	j := &join[L, R]{within: within.Milliseconds(), grace: grace.Milliseconds()}
	j.pairs = newFlow[Pair[L, R]](left, name)
	in := topology.Bundled[[]byte](t, name, left.partitions)
	j.left = newSide(left, leftTag, in, j.pairs, "-late-left")
	j.right = newSide(right, rightTag, in, j.pairs, "-late-right")
	topology.Stage(t, name, in, topology.Whole, j.commit)
	topology.OnTimer(t, name, topology.EventTime, j.expire)
	t.HoldBack(name, grace)
	return Joined[L, R]{j.pairs, j.left.alone, j.right.alone}
}

// Both sides share one stream, in which a tag precedes each value.
const (
	leftTag  = 'L'
	rightTag = 'R'
)

type join[L, R any] struct {
	within, grace int64
	left          *side[L]
	right         *side[R]
	pairs         *Flow[Pair[L, R]]
}

type joinTx = *topology.Tx[waiting]

// waiting is a record that may yet find partners. The key of its entry ends with its tag, its time,
// and its place in its batch.
//
// The records of a batch form a chain in the order of their times. Only the first has a timer.
type waiting struct {
	matched bool
	next    string // the key of the next entry in the chain, or ""
	headers topology.Headers
	value   []byte
}

// MarshalBinary returns "+" if the record has matched or else "-", its headers, a space, next as by
// appendKey, and its value.
func (w waiting) MarshalBinary() ([]byte, error) {
	headers, err := w.headers.MarshalText()
	data := make([]byte, 0, len(headers)+len(w.next)+len(w.value)+6)
	if w.matched {
		data = append(data, '+')
	} else {
		data = append(data, '-')
	}
	data = append(append(data, headers...), ' ')
	return append(appendKey(data, w.next), w.value...), err
}

// UnmarshalBinary is the inverse of MarshalBinary.
func (w *waiting) UnmarshalBinary(data []byte) error {
	head, rest, ok := bytes.Cut(data, []byte(" "))
	if !ok || len(head) == 0 {
		return errors.New("it is not a record of a join")
	}
	next, value := cutKey(string(rest))
	w.matched = head[0] == '+'
	w.next = next
	w.value = []byte(value)
	return w.headers.UnmarshalText(head[1:])
}

type side[V any] struct {
	codec    topology.Stream[V]
	alone    *Flow[V]
	sendLate func(joinTx, topology.Record[V])
}

func newSide[V, P any](
	from *Flow[V], tag byte, in topology.Stream[[]byte], pairs *Flow[P], lateSuffix string,
) *side[V] {
	codec := from.encoded(pairs.stage.name, topology.Topic[V](in.Name()))
	s := &side[V]{
		codec:    codec,
		alone:    &Flow[V]{stage: pairs.stage, partitions: pairs.partitions, coding: from.coding},
		sendLate: lateTopic[V, waiting](pairs.stage, lateSuffix, codec),
	}
	Transform(from.values(),
		func(_ context.Context, r topology.Record[V], emit func(topology.Record[[]byte])) error {
			value, err := s.codec.Encode(r.Value)
			if err == nil {
				emit(with(r, append([]byte{tag}, value...)))
			}
			return err
		}).To(in)
	return s
}

// late sends a record of the side, without its tag, to its topic of late records.
func (s *side[V]) late(tx joinTx, r topology.Record[[]byte]) error {
	value, err := s.codec.Decode(r.Value)
	if err == nil {
		s.sendLate(tx, with(r, value))
	}
	return err
}

func (s *side[V]) emitAlone(tx joinTx, r topology.Record[[]byte]) error {
	if s.alone.sinks == nil {
		return nil
	}
	value, err := s.codec.Decode(r.Value)
	if err != nil {
		return err
	}
	return s.alone.emit(outputOf(tx), with(r, value))
}

// An arrival is a record that is on time, without its tag.
type arrival struct {
	topology.Record[[]byte]
	tag         byte
	entry, next string
}

func (j *join[L, R]) commit(tx joinTx, b topology.Batch[[]byte]) error {
	watermark := tx.Watermark.UnixMilli()
	arrivals := make([]arrival, 0, len(b.Records))
	var entry []byte
	for i, r := range b.Records {
		if len(r.Value) == 0 || r.Value[0] != leftTag && r.Value[0] != rightTag {
			return fmt.Errorf("offset %d is not a record of the join", r.Offset)
		}
		tag := r.Value[0]
		r.Value = r.Value[1:]
		var err error
		switch at := r.Time.UnixMilli(); {
		case at+j.grace >= watermark:
			entry = appendNumber(append(appendKey(entry[:0], r.Key), tag), at)
			entry = binary.AppendUvarint(binary.AppendVarint(entry, b.ID), uint64(i))
			arrivals = append(arrivals, arrival{Record: r, tag: tag, entry: string(entry)})
		case tag == leftTag:
			err = j.left.late(tx, r)
		default:
			err = j.right.late(tx, r)
		}
		if err != nil {
			return err
		}
	}
	if first := chain(arrivals); first != "" {
		tx.SetTimer(first, j.expiry(first))
	}
	o := outputOf(tx)
	for i := range arrivals {
		if err := j.add(tx, o, &arrivals[i]); err != nil {
			return err
		}
	}
	return nil
}

// chain links the arrivals in the order of their times, and returns the entry of the first.
func chain(arrivals []arrival) (first string) {
	type place struct {
		millis int64
		index  int
	}
	places := make([]place, len(arrivals))
	for i := range arrivals {
		places[i] = place{arrivals[i].Time.UnixMilli(), i}
	}
	slices.SortFunc(places, func(a, b place) int { return cmp.Compare(a.millis, b.millis) })
	for _, p := range slices.Backward(places) {
		arrivals[p.index].next = first
		first = arrivals[p.index].entry
	}
	return first
}

// expiry returns the first watermark at which an entry can get no further partner.
func (j *join[L, R]) expiry(entry string) time.Time {
	_, rest := cutKey(entry)
	return time.UnixMilli(numberAt(rest[1:]) + j.within + j.grace + 1)
}

// add pairs a record with the waiting ones of the other side, and lets it wait too.
func (j *join[L, R]) add(tx joinTx, o *output, a *arrival) error {
	at := a.Time.UnixMilli()
	stem := append(appendKey(make([]byte, 0, 128), a.Key), leftTag+rightTag-a.tag)
	from := string(appendNumber(stem, at-j.within))
	to := string(appendNumber(stem, at+j.within+1))
	own := waiting{next: a.next, headers: a.Headers, value: a.Value}
	if a.Key == "" {
		to = from
	}
	for key, other := range tx.Range(from, to) {
		own.matched = true
		if !other.matched {
			other.matched = true
			tx.Put(key, other)
		}
		pair := a.Record
		pair.Time = time.UnixMilli(max(at, numberAt(key[len(stem):]))).UTC()
		if err := j.emitPair(o, pair, a.tag, other.value); err != nil {
			return err
		}
	}
	tx.Put(a.entry, own)
	return nil
}

func (j *join[L, R]) emitPair(o *output, r topology.Record[[]byte], tag byte, other []byte) error {
	if j.pairs.sinks == nil {
		return nil
	}
	left := r.Value
	right := other
	if tag == rightTag {
		left, right = right, left
	}
	l, err := j.left.codec.Decode(left)
	if err != nil {
		return err
	}
	rightValue, err := j.right.codec.Decode(right)
	if err != nil {
		return err
	}
	return j.pairs.emit(o, with(r, Pair[L, R]{l, rightValue}))
}

// expire removes the first entries of a chain, and moves its timer to the next.
func (j *join[L, R]) expire(tx joinTx, entry string) error {
	for n := 1; ; n++ {
		w := tx.Get(entry)
		tx.Delete(entry)
		if err := j.emitIfAlone(tx, entry, w); err != nil || w.next == "" {
			return err
		}
		entry = w.next
		if at := j.expiry(entry); at.After(tx.Watermark) || n == entriesPerTimer {
			tx.SetTimer(entry, at)
			return nil
		}
	}
}

func (j *join[L, R]) emitIfAlone(tx joinTx, entry string, w waiting) error {
	if w.matched {
		return nil
	}
	key, rest := cutKey(entry)
	r := topology.Record[[]byte]{
		Key: key, Value: w.value, Time: time.UnixMilli(numberAt(rest[1:]) + j.within).UTC(),
		Headers: w.headers,
	}
	if rest[0] == leftTag {
		return j.left.emitAlone(tx, r)
	}
	return j.right.emitAlone(tx, r)
}
