package flow

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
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
// Tombstones are ignored. The stage has as many lanes as left says.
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
	in := inputOf[[]byte](left, name)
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

// waiting is a record that may yet find partners. The key of its entry ends with its tag, its time
// and its offset.
type waiting struct {
	matched bool
	headers topology.Headers
	value   []byte
}

// MarshalBinary returns "+" if the record has matched or else "-", its headers, a space, and its
// value.
func (w waiting) MarshalBinary() ([]byte, error) {
	headers, err := w.headers.MarshalText()
	data := make([]byte, 0, len(headers)+len(w.value)+2)
	if w.matched {
		data = append(data, '+')
	} else {
		data = append(data, '-')
	}
	return append(append(append(data, headers...), ' '), w.value...), err
}

// UnmarshalBinary is the inverse of MarshalBinary.
func (w *waiting) UnmarshalBinary(data []byte) error {
	head, value, ok := bytes.Cut(data, []byte(" "))
	if !ok || len(head) == 0 {
		return errors.New("it is not a record of a join")
	}
	w.matched = head[0] == '+'
	w.value = bytes.Clone(value)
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
	s := &side[V]{
		codec:    topology.Topic[V](in.Name()),
		alone:    &Flow[V]{stage: pairs.stage, partitions: pairs.partitions},
		sendLate: lateTopic[V, waiting](pairs.stage, lateSuffix),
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

func (j *join[L, R]) commit(tx joinTx, b topology.Batch[[]byte]) error {
	watermark := tx.Watermark.UnixMilli()
	o := outputOf(tx)
	for _, r := range b.Records {
		if len(r.Value) == 0 || r.Value[0] != leftTag && r.Value[0] != rightTag {
			return fmt.Errorf("offset %d is not a record of the join", r.Offset)
		}
		tag := r.Value[0]
		r.Value = r.Value[1:]
		var err error
		switch {
		case r.Time.UnixMilli()+j.grace >= watermark:
			err = j.add(tx, o, tag, r)
		case tag == leftTag:
			err = j.left.late(tx, r)
		default:
			err = j.right.late(tx, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// add pairs a record with the waiting ones of the other side, and lets it wait too.
func (j *join[L, R]) add(tx joinTx, o *output, tag byte, r topology.Record[[]byte]) error {
	at := r.Time.UnixMilli()
	stem := append(appendKey(make([]byte, 0, 128), r.Key), leftTag+rightTag-tag)
	from := string(appendNumber(stem, at-j.within))
	to := string(appendNumber(stem, at+j.within+1))
	own := waiting{headers: r.Headers, value: r.Value}
	for key, other := range tx.Range(from, to) {
		own.matched = true
		if !other.matched {
			other.matched = true
			tx.Put(key, other)
		}
		pair := r
		pair.Time = time.UnixMilli(max(at, numberAt(key[len(stem):]))).UTC()
		if err := j.emitPair(o, pair, tag, other.value); err != nil {
			return err
		}
	}
	stem[len(stem)-1] = tag
	key := string(appendNumber(appendNumber(stem, at), r.Offset))
	tx.Put(key, own)
	tx.SetTimer(key, time.UnixMilli(at+j.within+j.grace+1))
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

func (j *join[L, R]) expire(tx joinTx, entry string) error {
	w := tx.Get(entry)
	tx.Delete(entry)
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
