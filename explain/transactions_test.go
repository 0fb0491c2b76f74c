package explain

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestTransactionStalls(t *testing.T) { perform(t, transactionScenes) }

var transactionScenes = []scene{{"open", "", func(s *scenario) {
	c := s.member(classic, "app")
	w := surveytest.NewWriter(s, s.connect("shop"), "tx")
	w.Write(orders, 3)
	s.pass(30*time.Second, c.poll)
	s.healthy(Group, "g", "3 records") // it does not wait for commits
	c.isolation = 1
	c.poll()
	texts := []string{`owner is client "shop" at 10.0.0.7`, "open for 30 s",
		"with 3 records behind",
		"oncelog transactions abort tx --bootstrap-server 10.0.0.1:9092"}
	s.stalled("open-transaction", texts...)
	s.expect(Topic, "orders", Standstill, "open-transaction", texts...)
	s.expect(Transaction, "tx", Standstill, "open-transaction", texts...)
	s.must(w.Commit())
	s.healthy(Group, "g", "3 records")
	s.healthy(Transaction, "tx", "CompleteCommit")
}}, {"no timeout", "transaction.two.phase.commit.enable=true", func(s *scenario) {
	c := s.member(classic, "app")
	w := surveytest.NewTwoPhaseWriter(s, s.connect("shop"), "tx")
	c.isolation = 1
	w.Write(orders, 3)
	s.pass(30*time.Second, c.poll)
	s.stalled("awaiting-owner", "waits for its owner", "an abort loses its records",
		"oncelog transactions describe tx")
	s.must(w.Commit())
	s.healthy(Group, "g", "3 records")
}}, {"hanging", "transaction.partition.verification.enable=false", func(s *scenario) {
	c := s.member(modern, "app")
	c.isolation = 1
	surveytest.NewWriter(s, s.admin, "tx").Hanging().Write(orders, 3)
	s.pass(2*time.Minute, c.poll)
	s.stalled("hanging-transaction", "abort --topic orders --partition 0 --offset 0")
}}, {"pending offsets", "", func(s *scenario) {
	s.member(classic, "app").leave("")
	surveytest.NewWriter(s, s.admin, "tx")
	txn, err := survey.DescribeTransaction(s.Context(), s.admin, "tx")
	s.must(err)
	c := s.connect("processor")
	c.send(&kmsg.AddOffsetsToTxnRequest{TransactionalID: "tx", ProducerID: txn.ProducerID,
		Group: "g"})
	c.send(&kmsg.TxnOffsetCommitRequest{
		TransactionalID: "tx", ProducerID: txn.ProducerID, Group: "g",
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}},
		}},
	})
	s.pass(time.Minute)
	s.stalled("pending-offsets", "orders-0 have been pending for 60 s", `"processor"`, "abort tx")
}}, {"timed out", "", func(s *scenario) {
	w := surveytest.NewWriter(s, s.connect("shop"), "tx")
	w.Write(orders, 1)
	s.pass(16 * time.Minute)
	if w.Commit() == nil {
		s.Error("the commit succeeded")
	}
	s.expect(Transaction, "tx", Standstill, "timed-out", "The timeout is 15 min")
	surveytest.NewWriter(s, s.connect("shop"), "tx")
	s.pass(6 * time.Minute)
	s.healthy(Transaction, "tx", "Empty")
}}, {"fenced", "", func(s *scenario) {
	w := surveytest.NewWriter(s, s.connect("first"), "tx")
	w.Write(orders, 1)
	surveytest.NewWriter(s, s.connect("second"), "tx")
	if w.Commit() == nil {
		s.Error("the commit succeeded")
	}
	s.expect(Transaction, "tx", Standstill, "fenced", "Two producers", `client "first"`,
		`Client "second"`)
	s.expect(Transaction, "txx", Standstill, "unknown", `Did you mean "tx"?`)
}}}
