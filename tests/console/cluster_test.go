//go:build browser

package console

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

// Nodes 1 to 3 have both roles, and node 4 is only a controller.
func TestBrowserCluster(t *testing.T) {
	nodes := brokertest.NewCluster(t, 3, "remote.log.storage.url=file:"+t.TempDir(),
		"remote.log.storage.system.enable=true",
		"ssl.key.password=swordfish", "log.disk.budget=10GB", "num.io.threads=8")
	nodes.Add("controller")
	nodes.Start()
	s := &stage{t: t, Broker: &nodes.Node(1).Broker}
	s.admin = kadm.NewClient(s.client("admin"))
	for name, settings := range map[string]map[string]*string{
		"orders":    nil,
		"payments":  {"retention.ms": new("-1")},
		"customers": {"cleanup.policy": new("compact")},
		"sessions":  {"cleanup.policy": new("compact,delete"), "retention.ms": new("1800000")},
		"clicks":    {"retention.ms": new("86400000"), "retention.bytes": new("1073741824")},
		"archive": {
			"remote.storage.enable": new("true"), "segment.bytes": new("1048576"),
			"retention.ms": new("31536000000"), "local.retention.ms": new("3600000"),
		},
	} {
		_, err := s.admin.CreateTopic(t.Context(), 3, 3, settings, name)
		s.check(err)
	}
	filler := s.client("archiver", kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 6 {
		s.check(filler.ProduceSync(t.Context(), &kgo.Record{
			Topic: "archive", Key: []byte("scan"), Value: make([]byte, 600_000),
		}).FirstErr())
	}
	s.runTransactions("checkout-1", "checkout-2", "checkout-3")
	open := s.client("billing", kgo.TransactionalID("billing-1"),
		kgo.TransactionTimeout(15*time.Minute))
	s.check(open.BeginTransaction())
	s.check(open.ProduceSync(t.Context(), &kgo.Record{Topic: "payments"}).FirstErr())
	s.script("cluster.js", map[string]func(){
		"stop": nodes.Node(3).Stop,
		"unusual": func() {
			s.check(filler.ProduceSync(t.Context(), &kgo.Record{
				Topic: "orders", Key: []byte(hostile),
				Value: fmt.Appendf(nil, "[\n"+invoice+"\n]", ""),
			}, &kgo.Record{Topic: "orders", Value: make([]byte, 5000)}).FirstErr())
		},
	})
}

// runTransactions writes orders until the test ends, and aborts every eighth transaction.
func (s *stage) runTransactions(ids ...string) {
	ctx := s.t.Context()
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	for _, id := range ids {
		producer := s.client(id, kgo.TransactionalID(id))
		running.Go(func() {
			tick := time.Tick(500 * time.Millisecond)
			for i := 0; ctx.Err() == nil && producer.BeginTransaction() == nil; i++ {
				<-tick
				err := producer.ProduceSync(ctx, order(i), order(i+1)).FirstErr()
				// The pages need traffic, not each transaction, so a failure is ignored.
				_ = producer.EndTransaction(ctx, kgo.TransactionEndTry(err == nil && i%8 != 7))
			}
		})
	}
}
