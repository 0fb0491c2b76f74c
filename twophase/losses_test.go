package twophase

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestOnlyALostCommitIsReported(t *testing.T) {
	const origin = "aaaaaaaaaaaa"
	own := newID("shop", origin)
	committed := state{State: "CompleteCommit", ProducerEpoch: 6}
	aborted := state{State: "CompleteAbort", ProducerEpoch: 6}
	unknown := state{ErrorCode: kerr.TransactionalIDNotFound.Code}
	mark := func(epoch int16) *row { return &row{epoch: epoch, closed: true, mark: true} }
	for _, c := range []struct {
		name, id      string
		before, after *row
		state         state
		want          string
	}{
		{"both agree", own, mark(5), mark(5), committed, ""},
		{"a commit between the reads", own, &row{epoch: 4}, &row{epoch: 6}, committed, ""},
		{"a new writer", own, nil, &row{epoch: 5}, committed, ""},
		{"the brokers are behind", own, mark(6), mark(6), committed, brokersLost},
		{"its commit was aborted", own, mark(5), mark(5), aborted, recordsAborted},
		{"the next transaction was aborted", own, mark(4), mark(4), aborted, ""},
		{"a lost commit before an abort", own, mark(3), mark(3), aborted, databaseLost},
		{"two aborts", own, mark(3), &row{epoch: 3, used: 4}, aborted, ""},
		{"two aborts of v0.5.0", "shop-ABCDEFGHIJKLMNOPQRSTUVWXYZ", nil, mark(3), aborted, ""},
		{"the brokers lack the writer", own, mark(5), mark(5), unknown, brokersLost},
		{"it has never committed", own, mark(noEpoch), mark(noEpoch), unknown, ""},
		{"its id has expired", own, &row{old: true}, &row{old: true}, unknown, ""},
		{"closed after its id expired", own, &row{closed: true, old: true}, &row{}, unknown, ""},
		{"closed in an outage", own, &row{closed: true}, &row{}, unknown, brokersLost},
		{"the database is behind", own, mark(4), mark(4), committed, databaseLost},
		{"the database lacks the writer", own, nil, nil, committed, databaseLost},
		{"another database's writer", newID("shop", "bbbbbbbbbbbb"), nil, nil, committed, ""},
		{"behind a dump", newID("shop", "bbbbbbbbbbbb"), mark(6), mark(6), committed, brokersLost},
		{"other brokers", newID("shop", "bbbbbbbbbbbb"), mark(6), mark(6), unknown,
			writerUnknown},
		{"v0.5.0", "shop-ABCDEFGHIJKLMNOPQRSTUVWXYZ", nil, nil, committed, ""},
	} {
		table := func(r *row) *view {
			v := &view{"shop", origin, map[string]row{"shop-ZYXWVUTSRQPONMLKJIHGFEDCBA": {}}}
			if r != nil {
				v.rows[c.id] = *r
			}
			return v
		}
		var want []loss
		if c.want != "" {
			want = []loss{{c.want, c.id}}
		}
		got := losses(table(c.before), table(c.after), map[string]state{c.id: c.state})
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestLossThatTheRateLimitHoldsBackIsLoggedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sweeper{DB: &DB{table: new(table)}}
		found := []loss{{brokersLost, "first"}, {brokersLost, "second"}}
		s.report(found[:1])
		s.report(found)
		if !s.reported[found[0]] || s.reported[found[1]] {
			t.Errorf("within a minute: %v", s.reported)
		}
		time.Sleep(time.Minute)
		s.report(found)
		if !s.reported[found[1]] {
			t.Error("the second loss is never logged")
		}
	})
}
