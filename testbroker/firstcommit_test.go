package testbroker_test

import (
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/testbroker"
)

// holdingPartitioner holds the client's metadata update at its second record.
type holdingPartitioner struct {
	calls   int
	release chan struct{}
}

func (s *holdingPartitioner) ForTopic(string) kgo.TopicPartitioner { return s }
func (*holdingPartitioner) RequiresConsistency(*kgo.Record) bool   { return true }

func (s *holdingPartitioner) Partition(*kgo.Record, int) int {
	s.calls++
	if s.calls == 1 {
		return 0
	}
	<-s.release
	return -1 // so the record is never sent
}

// This test reproduces the franz-go bug that docs/compatibility.md describes, and its workaround.
// If the first half fails, franz-go has been fixed and the workaround can be removed everywhere.
func TestFirstCommitOfFranzGoNeedsTheMetadataUpdate(t *testing.T) {
	b := testbroker.New(t, testbroker.Topic("t", 1))
	for id, want := range map[string]string{
		"plain": "CompleteAbort", "workaround": "CompleteCommit",
	} {
		hold := &holdingPartitioner{release: make(chan struct{})}
		gate := new(metadataGate)
		c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.TransactionalID(id),
			kgo.RecordPartitioner(hold), kgo.ProducerLinger(0), kgo.WithHooks(gate))
		must(t, err)
		defer c.Close()
		must(t, c.BeginTransaction())
		gate.Lock() // until both records wait for the topic's metadata
		acknowledged := make(chan error, 1)
		c.Produce(t.Context(), &kgo.Record{Topic: "t"},
			func(_ *kgo.Record, err error) { acknowledged <- err })
		c.Produce(t.Context(), &kgo.Record{Topic: "t"}, nil)
		gate.Unlock()
		must(t, <-acknowledged)
		if id == "workaround" {
			go close(hold.release)
			c.PurgeTopicsFromProducing("")
		}
		must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
		if id == "plain" {
			close(hold.release)
		}
		described, err := kadm.NewClient(connect(t, b)).DescribeTransactions(t.Context(), id)
		must(t, err)
		equal(t, id, described[id].State, want)
	}
}

// metadataGate holds Metadata responses while it is locked.
type metadataGate struct{ sync.Mutex }

func (g *metadataGate) OnBrokerRead(
	_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error,
) {
	if key == kmsg.Metadata.Int16() {
		g.Lock()
		defer g.Unlock()
	}
}
