package topology

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

func TestViewHasEverythingCommittedBeforeFollow(t *testing.T) {
	s := newSite(t, 2)
	s.create(s.table, 2, "cleanup.policy=compact")
	want := func(want counts) *View[int] {
		t.Helper()
		view, err := follow[int](s, Options{})
		check(t, err)
		equal(t, maps.Collect(view.All("")), want)
		return view
	}
	early := want(counts{}) // no records
	p := s.start(Options{}, s.count)
	p.wantMetric("claims_total", 2)
	want(counts{}) // only claims
	s.send(0, "ab c gone -gone")
	s.send(1, "aa aa")
	p.wantMetric("records_total", 6)
	view := want(counts{"aa": 2, "ab": 1, "c": 1})
	eventually(t, 2, func() int { return early.Get("aa") })

	check(t, view.Err())
	view.Close()
	equal(t, view.Err(), context.Canceled)
	equal(t, maps.Collect(view.All("a")), counts{"aa": 2, "ab": 1})
	_, found := view.Lookup("gone")
	equal(t, found, false)
	for key := range view.All("") {
		equal(t, key, "ab")
		break
	}
}

// Each transaction sets all keys to one value, and takes many fetches to read.
func TestViewAdvancesByWholeTransactions(t *testing.T) {
	const (
		keys   = 200
		rounds = 5
	)
	s := newSite(t, 1)
	o := Options{Records: 1, Depth: 1, Client: []kgo.Opt{kgo.ProducerBatchMaxBytes(1024)}}
	s.start(o, func(t *Topology) {
		Stage(t, "count", s.in, Whole, func(tx *Tx[int], _ Batch[string]) error {
			for i := range keys {
				tx.Put(strings.Repeat("k", 20)+strconv.Itoa(i), int(tx.ID))
			}
			return nil
		})
	})
	// Every fetch inspects the view.
	var published atomic.Pointer[View[int]]
	var fetches atomic.Int32
	sum := func() (sum int) {
		for _, n := range published.Load().All("") {
			sum += n
		}
		return sum
	}
	client := intercept(func(key kmsg.Key) bool {
		if key == kmsg.Fetch && published.Load() != nil {
			fetches.Add(1)
			if sum()%keys != 0 {
				t.Error("the view shows a part of a transaction")
			}
		}
		return false
	})
	view, err := follow[int](s, Options{Client: append(client, kgo.FetchMaxPartitionBytes(1))})
	check(t, err)
	published.Store(view)
	s.send(0, strings.Repeat("a ", rounds))
	eventually(t, keys*rounds, sum)
	equal(t, fetches.Load() > 4*rounds, true)
}

func TestStandbyStartsFromTheSnapshotsOfItsView(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a b c")
	s.runUntil(Options{}, counts{"a": 1, "b": 1, "c": 1})
	standby := Options{Dir: t.TempDir()}
	for range 2 { // the second view starts from the snapshot
		view, err := follow[int](s, standby)
		check(t, err)
		equal(t, view.Get("c"), 1)
		view.Close()
	}
	s.start(standby, s.count).wantLog("keys=3 restored=2 ")
}

func TestFollowRejectsATopicThatIsNotATable(t *testing.T) {
	s := newSite(t, 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Follow[int](ctx, s.options(Options{}), s.table)
	equal(t, errors.Is(err, context.Canceled), true)

	s.send(0, "a")
	s.table = s.in.Name()
	_, err = follow[int](s, Options{})
	wantError(t, err, "not the table of a stage")
	s.trimInput(1)
	_, err = follow[int](s, Options{})
	wantError(t, err, "not the table of a stage")
	s.table = "a/b"
	_, err = follow[int](s, Options{})
	wantError(t, err, "is not valid")
}

func TestViewStopsAtAValueThatDoesNotFit(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, strings.Repeat("a ", 200))
	s.runUntil(Options{}, counts{"a": 200})
	view, err := follow[int8](s, Options{})
	check(t, err)
	equal(t, view.Get("a"), 0)
	wantError(t, view.Err(), `key "a" does not fit`)
}

func TestViewStopsWhenItsTopicIsRecreated(t *testing.T) {
	slow(t)
	s := newSite(t, 1)
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 1})
	view, err := follow[int](s, Options{})
	check(t, err)
	s.remove(s.table)
	s.create(s.table, 1)
	await(t, view.life.Load().ctx.Done())
	wantError(t, view.Err(), "call Follow again")
	equal(t, view.Get("a"), 1)
}

func TestFollowBehindAnOpenTransactionWarns(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 1})
	other := s.newClient(kgo.TransactionalID(s.name))
	open := kgo.KeyStringRecord("x", "1")
	open.Topic = s.table
	check(t, other.BeginTransaction())
	check(t, other.ProduceSync(t.Context(), open).FirstErr())

	var log testenv.LogBuffer
	o := s.options(Options{Timeout: 20 * time.Millisecond})
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	followed := make(chan error, 1)
	go func() {
		view, err := Follow[int](t.Context(), o, s.table)
		if err == nil {
			view.Close()
		}
		followed <- err
	}()
	warning := fmt.Sprintf("waits for the open transaction at offset %d;", open.Offset)
	eventually(t, true, func() bool { return log.Count(warning) > 0 })
	check(t, other.EndTransaction(t.Context(), kgo.TryAbort))
	check(t, <-followed)
}
