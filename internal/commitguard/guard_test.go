package commitguard

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/testbroker"
)

func TestNoCommitFollowsABrokenConnection(t *testing.T) {
	for name, c := range map[string]struct {
		earlier, first, second, end bool // the requests whose connection breaks
		want                        error
	}{
		"none":                   {},
		"before the transaction": {earlier: true},
		"at the first record":    {first: true, want: ErrInterrupted},
		"between two records":    {second: true, want: ErrInterrupted},
		"at the commit":          {end: true, want: ErrInterrupted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := testbroker.New(t, testbroker.Topic("orders", 1))
			cut := func(api string, is bool) {
				if is {
					broker.Inject(testbroker.Fault{API: api, Cut: true})
				}
			}
			var g Guard
			client, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr()), kgo.WithHooks(&g),
				kgo.TransactionalID("id"), kgo.MetadataMinAge(10*time.Millisecond))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			_, _, err = client.ProducerID(t.Context())
			cut("DescribeTransactions", c.earlier)
			kadm.NewClient(client).DescribeTransactions(t.Context(), "id")
			g.Begin(t.Context(), client)
			err = errors.Join(err, client.BeginTransaction())
			for _, breaks := range []bool{c.first, c.second} {
				cut("Produce", breaks)
				err = errors.Join(err,
					client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
			}
			if err != nil {
				t.Fatal(err)
			}
			cut("EndTxn", c.end)
			err = g.Commit(t.Context(), func(ctx context.Context) error {
				return client.EndTransaction(ctx, kgo.TryCommit)
			})
			if err != c.want {
				t.Errorf("the commit returns %v", err)
			}
			described, err := kadm.NewClient(client).DescribeTransactions(t.Context(), "id")
			state := described["id"].State
			if err != nil || (state == "Ongoing") != (c.want != nil) {
				t.Errorf("the transaction is in the state %s: %v", state, err)
			}
		})
	}
}

func TestBrokerWithoutRecordsInterruptsOnlyACommit(t *testing.T) {
	g := Guard{maxIdle: time.Hour}
	fail := func(id int32) { g.OnBrokerConnect(kgo.BrokerMetadata{NodeID: id}, 0, nil, io.EOF) }
	g.OnBrokerRead(kgo.BrokerMetadata{NodeID: 1}, kmsg.Produce.Int16(), 0, 0, 0, nil)
	g.OnBrokerRead(kgo.BrokerMetadata{NodeID: 1}, kmsg.InitProducerID.Int16(), 0, 0, 0, nil)
	fail(2)
	for id, want := range map[int32]error{math.MinInt32: nil, 2: ErrInterrupted} {
		err := g.Commit(t.Context(), func(ctx context.Context) error {
			fail(id)
			return ctx.Err()
		})
		if err != want {
			t.Errorf("after a failure of %d, the commit returns %v", id, err)
		}
	}
}

// The client forgets a broker that the metadata no longer lists, without any error.
func TestCommitTakesNoOtherWay(t *testing.T) {
	coordinator := kgo.BrokerMetadata{NodeID: 1}
	other := kgo.BrokerMetadata{NodeID: 2}
	send := func(g *Guard, b kgo.BrokerMetadata, api kmsg.Key) {
		g.OnBrokerWrite(b, api.Int16(), 0, 0, 0, nil)
		g.OnBrokerRead(b, api.Int16(), 0, 0, 0, nil)
	}
	for _, c := range []struct {
		to       kgo.BrokerMetadata
		connects bool
		api      kmsg.Key
		before   error // of a commit after the request
		during   error // of a commit that the request overlaps
	}{
		{coordinator, false, kmsg.Metadata, nil, nil},
		{coordinator, true, kmsg.Produce, nil, ErrInterrupted},
		{coordinator, true, kmsg.Metadata, ErrInterrupted, ErrInterrupted},
		{other, true, kmsg.Metadata, nil, nil},
		{other, false, kmsg.FindCoordinator, ErrInterrupted, ErrInterrupted},
	} {
		request := func(g *Guard) {
			if c.connects {
				g.OnBrokerConnect(c.to, 0, nil, nil)
			}
			send(g, c.to, c.api)
		}
		begin := func() *Guard {
			g := &Guard{maxIdle: time.Hour}
			send(g, coordinator, kmsg.FindCoordinator)
			send(g, coordinator, kmsg.InitProducerID)
			return g
		}
		g := begin()
		request(g)
		before := g.Commit(t.Context(), context.Cause)
		g = begin()
		during := g.Commit(t.Context(), func(ctx context.Context) error {
			request(g)
			return ctx.Err()
		})
		if before != c.before || during != c.during {
			t.Errorf("%+v: got %v and %v", c, before, during)
		}
	}
}

// openConnections counts those of a client.
type openConnections struct{ atomic.Int32 }

func (c *openConnections) OnBrokerConnect(kgo.BrokerMetadata, time.Duration, net.Conn, error) {
	c.Add(1)
}

func (c *openConnections) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { c.Add(-1) }

// The client replaces an idle connection without any error.
func TestNoCommitOpensAConnection(t *testing.T) {
	broker := testbroker.New(t, testbroker.Topic("orders", 1))
	var g Guard
	var open openConnections
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr()), kgo.WithHooks(&g, &open),
		kgo.TransactionalID("id"), kgo.ConnIdleTimeout(200*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, _, err = client.ProducerID(t.Context())
	g.mu.Lock()
	g.responded = g.responded.Add(-time.Minute)
	g.mu.Unlock()
	began := time.Now()
	g.Begin(t.Context(), client)
	g.mu.Lock()
	if g.responded.Before(began) {
		t.Error("an idle connection is not renewed before the transaction")
	}
	g.mu.Unlock()
	err = errors.Join(err, client.BeginTransaction(),
		client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	if err != nil {
		t.Fatal(err)
	}
	testenv.WaitFor(t, time.Minute, "no connection", func() bool { return open.Load() == 0 })
	if err := g.Commit(t.Context(), context.Cause); err != ErrInterrupted {
		t.Errorf("a late commit returns %v", err)
	}
	g.mu.Lock()
	g.maxIdle = time.Hour // The connection may also expire after that check.
	g.mu.Unlock()
	err = g.Commit(t.Context(), func(ctx context.Context) error {
		return client.EndTransaction(ctx, kgo.TryCommit)
	})
	if err != ErrInterrupted {
		t.Errorf("the commit returns %v", err)
	}
}
