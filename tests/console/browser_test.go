//go:build browser

package console

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/tests/brokertest"
)

func crawl(t *testing.T, args ...string) {
	cmd := exec.CommandContext(t.Context(), "node", append([]string{"crawl.js"}, args...)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

func TestBrowser(t *testing.T) {
	s := newStage(t)
	var more []string // for a second page
	for i := range 50 {
		more = append(more, fmt.Sprintf("sensor.%02d", i))
	}
	s.createTopics(1, more...)
	crawl(t, s.URL())
}

// Two buttons appear only when something is wrong: a transaction hangs, or a node leads too little.
func TestBrowserMendsACluster(t *testing.T) {
	nodes := brokertest.StartCluster(t, 3, "transaction.partition.verification.enable=false",
		"auto.leader.rebalance.enable=false")
	s := &stage{t: t, Broker: &nodes.Node(1).Broker}
	_, err := kadm.NewClient(s.client("admin")).CreateTopic(t.Context(), 3, 3, nil, "orders")
	s.check(err)
	s.leaveHanging("payments-1", "orders")
	nodes.Node(2).Stop()
	nodes.Node(2).Restart()

	const (
		unbalanced = "Move leaders"
		hanging    = "Hanging transactions"
	)
	s.await("/ui/nodes", "all of its replicas", true)
	s.await("/ui/nodes", unbalanced, true)
	s.await("/ui/transactions", hanging, true)
	crawl(t, s.URL(), "/ui/nodes", "/ui/transactions")
	s.await("/ui/nodes", unbalanced, false)
	s.await("/ui/transactions", hanging, false)
}

func TestBrowserUndeletesAndPurges(t *testing.T) {
	s := &stage{t: t, Broker: brokertest.Start(t, "deleted.topic.retention.ms=3600000")}
	s.admin = kadm.NewClient(s.client("admin"))
	s.createTopics(3, "orders", "payments")
	_, err := s.admin.DeleteTopics(t.Context(), "orders", "payments")
	s.check(err)
	crawl(t, s.URL(), "/ui/topics/deleted")
	s.await("/ui/topics/deleted", "payments", false)
}

// leaveHanging writes a transactional batch to partition 0 without telling the coordinator.
func (s *stage) leaveHanging(id, topic string) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Produce.Int16(), 10) // later ones add the partition
	c := s.client(id, kgo.TransactionalID(id), kgo.MaxVersions(versions))
	producer, epoch, err := c.ProducerID(s.t.Context())
	s.check(err)
	batch, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		ProducerID: producer, ProducerEpoch: epoch, Transactional: true,
		BaseTimestamp: time.Now().UnixMilli(),
	}, make([]protocol.Record, 1))
	s.check(err)
	req := kmsg.ProduceRequest{TransactionID: &id, Acks: -1, TimeoutMillis: 30_000}
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
	}}
	node := 0
	testenv.WaitFor(s.t, time.Minute, "a node accepts the batch", func() bool {
		node = node%3 + 1
		resp, err := req.RequestWith(s.t.Context(), c.Broker(node))
		return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0
	})
}

func (s *stage) await(path, text string, shown bool) {
	testenv.WaitFor(s.t, time.Minute, fmt.Sprintf("%s shows %q: %t", path, text, shown),
		func() bool { return strings.Contains(get(s.t, s.URL()+path), text) == shown })
}
