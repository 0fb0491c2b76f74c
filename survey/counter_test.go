package survey

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// A modelLog is a leader with one partition, whose batches take ten offsets each.
type modelLog struct {
	present []bool // by offset
	policy  string
	fetched int
}

func (l *modelLog) Request(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
	fetch, ok := req.(*kmsg.FetchRequest)
	if !ok {
		return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Value: &l.policy}},
		}}}, nil
	}
	var data []byte
	p := fetch.Topics[0].Partitions[0]
	for base := p.FetchOffset / 10 * 10; base < int64(len(l.present)); base += 10 {
		var records []protocol.Record
		for i, present := range l.present[base : base+10] {
			if present {
				records = append(records,
					protocol.Record{OffsetDelta: int32(i), Value: make([]byte, 100)})
			}
		}
		if records == nil || base+int64(records[len(records)-1].OffsetDelta) < p.FetchOffset {
			continue
		}
		spec := protocol.BatchSpec{ProducerID: -1, KeepDeltas: true}
		b, _ := protocol.AppendBatch(nil, spec, records)
		b.SetBase(base, 0)
		data = append(data, b...)
		if len(data) > int(p.PartitionMaxBytes) {
			data = data[:p.PartitionMaxBytes]
			break
		}
	}
	l.fetched += len(data)
	return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{
		Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: data}},
	}}}, nil
}

// lags returns the counts from each offset to the end.
func (l *modelLog) lags(n *Counter, offsets ...int64) []Count {
	end := int64(len(l.present))
	counts := make([]Count, len(offsets))
	var queries []countQuery
	for i, offset := range offsets {
		queries = append(queries, countQuery{from: offset, to: end, answer: &counts[i]})
	}
	x := offsetRanges{known: map[TopicPartition]*offsetRange{{}: {stable: end, end: end}}}
	n.count(context.Background(), l, x, queries)
	return counts
}

func (l *modelLog) exact(from int64) (n Count) {
	for _, present := range l.present[from:] {
		if present {
			n = n.Plus(Count{Records: 1, ReadCommitted: 1})
		}
	}
	return n
}

func (l *modelLog) grow(r *rand.Rand, batches int) {
	for range batches {
		density := r.IntN(12) - 1 // some batches are gone, and some whole
		for range 10 {
			l.present = append(l.present, r.IntN(10) < density)
		}
	}
	l.present[len(l.present)-1] = true
}

func TestCachedCountsMatchACompactedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		l := new(modelLog)
		n := NewCounter()
		for range 30 {
			l.grow(r, 1+r.IntN(100))
			offsets := make([]int64, 1+r.IntN(5))
			for i := range offsets {
				offsets[i] = r.Int64N(int64(len(l.present)) + 1)
			}
			for i, got := range l.lags(n, offsets...) {
				if want := l.exact(offsets[i]); got != want {
					t.Fatalf("from %d of %d: %v, want %v", offsets[i], len(l.present), got, want)
				}
			}
		}
	})
}

func TestSmallLagIsCountedFirstAndLargeLagConverges(t *testing.T) {
	l := new(modelLog)
	n := &Counter{new(countCache), 1, time.Hour} // one fetch for each query
	l.grow(rand.New(rand.NewPCG(1, 2)), 4000)
	near := int64(len(l.present) - 500)
	got := l.lags(n, 0, near)
	if !got[0].Estimated || got[0].Records < l.exact(0).Records || got[1] != l.exact(near) {
		t.Fatal(got)
	}
	for range 4 {
		got = l.lags(n, 0, near)
	}
	if got[0] != l.exact(0) {
		t.Errorf("%v, want %v", got[0], l.exact(0))
	}
}

func TestOnlyCompactedTopicsAreCountedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &modelLog{present: slices.Repeat([]bool{true}, 100), policy: "delete"}
		n := NewCounter()
		l.lags(n, 0)
		l.fetched = 0
		time.Sleep(time.Hour)
		l.lags(n, 0)
		if l.fetched > 0 {
			t.Errorf("%d bytes were read again", l.fetched)
		}
		l.policy = "compact,delete"
		clear(l.present[:95])
		time.Sleep(time.Minute)
		if got := l.lags(n, 0)[0]; got != l.exact(0) {
			t.Error(got)
		}
	})
}
