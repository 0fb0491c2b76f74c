package topology

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
)

func TestLaneBehindAnOpenTransactionWarnsAndReportsLag(t *testing.T) {
	slow(t)
	t.Parallel()
	for _, phase := range []string{"restoring", "reading"} {
		t.Run(phase, func(t *testing.T) {
			s := newSite(t, 1)
			s.send(0, "a a a")
			s.runUntil(Options{}, counts{"a": 3})
			open := &kgo.Record{Topic: s.table, Key: []byte("x")}
			lag := 2.0
			if phase == "reading" {
				open.Topic = s.in.Name()
				lag = 3
			}
			other := s.newClient(kgo.TransactionalID(s.name))
			check(t, other.BeginTransaction())
			check(t, other.ProduceSync(t.Context(), open).FirstErr())

			o := quick
			o.Timeout = 300 * time.Millisecond
			p := s.start(o, s.count)
			p.wantLog(fmt.Sprintf("%s topic %s waits for the open transaction at offset %d;",
				phase, open.Topic, open.Offset))
			s.send(0, "b b")
			p.wantMetric("lag_records", lag)
			check(t, other.EndTransaction(t.Context(), kgo.TryAbort))
			s.wantTable(counts{"a": 3, "b": 2})
			p.wantMetric("lag_records", 0)
		})
	}
}

func TestOnlyABlockedLaneWarnsOncePerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		r := newRig(t, f, Options{Records: 1}, Whole, func(_ *Tx[int], b Batch[string]) error {
			if hasKey(b, "hang") {
				<-t.Context().Done()
			}
			return nil
		}).begin(t)
		// warnings sends words before each inspection, for 100 seconds.
		warnings := func(words string, start, end int64) int {
			for range 20 {
				f.send(words)
				r.after(maintenanceInterval)
				r.inspect(map[kafka.Partition]kafka.OffsetRange{
					{Topic: "in"}: {Start: start, Stable: end, End: end},
				})
			}
			return r.log.Count("lane is blocked")
		}
		equal(t, warnings("", 7, 7), 0)    // retention has emptied the input
		equal(t, warnings("a", 7, 100), 0) // behind, but moving
		equal(t, warnings("hang", 7, 200), 3)
		equal(t, r.log.Count(`for=1m30s offset=20 lag=180 cause="process, commit`), 1)
	})
}

// expiring is a transport whose commits have passed their deadline, which closes the client.
type expiring struct{ lane.Transport }

func (e expiring) Commit(ctx context.Context, out *lane.Outbox) (int64, error) {
	e.Close()
	return e.Transport.Commit(ctx, out)
}

func TestCommitThatTimesOutIsLoggedAsSuch(t *testing.T) {
	s := newSite(t, 1)
	s.create(s.table, 1)
	s.send(0, "a")
	r := newRig(t, nil, Options{}, Whole, countKeys)
	r.stage.Input = s.in.Name()
	r.stage.Log = s.table
	r.connect = func() (lane.Transport, error) {
		config := kafka.Config{kgo.SeedBrokers(s.broker.Addr())}
		transport, err := config.NewTransport(new(lane.Plan), r.stage, 0, "")
		return expiring{transport}, err
	}
	r.start(t.Context(), func(err error) { t.Error(err) })
	defer r.stop()
	eventually(t, true, func() bool { return r.log.Count("a commit timed out after 20s") > 0 })
	equal(t, r.log.Count("client closed")+r.log.Count("context canceled"), 0)
}
