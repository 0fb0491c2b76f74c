package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const keepsDeleted = "deleted.topic.retention.ms=3600000"

func wantRecords(t *testing.T, env []string, topic string, want int) {
	t.Helper()
	code, stdout, stderr := execute(t, env, "consume", topic, "--json")
	if got := strings.Count(stdout, "\n"); code != 0 || got != want {
		t.Errorf("%s has %d committed records, want %d: exit code %d, %s", topic, got, want, code,
			stderr)
	}
}

func TestUndeleteCommands(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted, "max.partitions=60",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	runSteps(t, env, []step{
		{"topic list --deleted", 0, "There are no deleted topics."},
		{"topic undelete orders", 1, "no deleted topic orders is kept"},
		{"topic undelete", 2, "the name of one deleted topic"},
		{"topic create orders -p 2 retention.ms=2d", 0, "orders"},
	})
	surveytest.NewWriter(t, c, "").Write(ordersZero, 3)
	surveytest.Commit(t, c, "billing", ordersZero, 2)
	runSteps(t, env, []step{
		{"topic delete orders", 0, `UTC, "oncelog topic undelete orders" brings it back, unless`},
		{"topic list", 0, "There are no topics."},
		{"groups describe billing --json", anyCode, "!orders"},
		{"topic list --deleted", 0, "EXPIRES NOTE orders"},
		{"topic list --deleted x*", 0, "There are no deleted topics."},
		{"topic undelete orders --as x/y", 1, "is no name for a topic"},
		{"topic undelete orders --as __transaction_state", 1, "is reserved"},
		{"topic undelete orders --id x", 1, "choose --id="},
		{"topic undelete orders --dry-run", 0, "This would undelete the topic orders, with 2"},
		{"topic create large -p 58", 0, "large"},
		{"topic undelete orders", 1, "max.partitions is 60"},
		{"topic delete large", 0, "Deleted"},
		{"topic purge large", 0, "Purged the topic large"},
		{"topic undelete orders", 0, "Undeleted the topic orders, with 2 partitions"},
		{"topic describe orders", 0, "retention.ms 172800000"},
		{"topic describe orders", 0, "billing classic Empty 0 1"},
		{"topic delete orders --json", 0, `"undelete": { "orders": { "until":`},
		{"topic create orders", 0, "orders"},
		{"topic describe orders", 0, "!billing"},
	})
	surveytest.NewWriter(t, c, "").Write(ordersZero, 9)
	surveytest.Commit(t, c, "billing", ordersZero, 4)
	runSteps(t, env, []step{
		{"topic undelete orders", 1, "choose another name with --as"},
		{"topic undelete orders --as old --json", 0, `"applied": true`},
		{"topic describe old", 0, "billing classic Empty 0 1"},
		{"topic describe orders", 0, "billing classic Empty 0 5"},
	})
	wantRecords(t, env, "old", 3)
	wantRecords(t, env, "orders", 9)
	runSteps(t, env, []step{
		{"topic delete orders", 0, "Deleted"},
		{"topic create orders", 0, "orders"},
		{"topic delete orders", 0, "Deleted"},
		{"topic undelete orders", 1, "2 deleted topics were named orders: choose --id="},
		{"topic purge old", 1, "no deleted topic old is kept"},
		{"topic purge orders", 0, "Purged the topic orders"},
		{"topic list --deleted", 0, "There are no deleted topics."},
		{"topic list", 0, "old 2"},
	})
}

func TestDeletionIsFinalByDefault(t *testing.T) {
	c := surveytest.Start(t)
	runSteps(t, []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}, []step{
		{"topic create orders", 0, "orders"},
		{"topic delete orders", 0, "That is final, because deleted.topic.retention.ms is 0."},
		{"topic undelete orders", 1, "because deleted.topic.retention.ms is 0"},
	})
}

// The writers keep their epochs, so only the order of the outcomes tells their transactions apart.
func TestUndeleteEndsTransactionsAsTheirProducersDid(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	surveytest.NewTopics(t, c, 1, "orders")
	committed := surveytest.NewWriter(t, c, "committed")
	aborted := surveytest.NewWriter(t, c, "aborted")
	slow := surveytest.NewWriter(t, c, "slow")
	committed.Write(ordersZero, 1)
	aborted.Write(ordersZero, 2)
	slow.Write(ordersZero, 4)
	runSteps(t, env, []step{{"topic delete orders", 0, "Deleted"}})
	if err := errors.Join(committed.Commit(), aborted.Abort()); err != nil {
		t.Fatal(err)
	}
	surveytest.NewTopics(t, c, 2, "orders")
	successor := survey.TopicPartition{Topic: "orders", Partition: 1}
	committed.Write(successor, 16)
	aborted.Write(successor, 8)
	if err := errors.Join(committed.Abort(), aborted.Commit()); err != nil {
		t.Fatal(err)
	}
	runSteps(t, env, []step{
		{"topic undelete orders --as old --wait 1ms", 1, "the open transaction of slow has not"},
		{"topic undelete orders --as old --dry-run", 0, "after the end of the open transaction"},
	})
	if err := slow.Commit(); err != nil {
		t.Fatal(err)
	}
	runSteps(t, env, []step{
		{"topic undelete orders --as old", 0, "Undeleted"},
		{"topic list", 0, "!open transaction"},
	})
	wantRecords(t, env, "old", 1+4)
	wantRecords(t, env, "orders", 8)
}

func TestUndeleteNamesAHangingTransaction(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted, "transaction.partition.verification.enable=false")
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	surveytest.NewTopics(t, c, 1, "orders")
	surveytest.NewWriter(t, c, "lost").Hanging().Write(ordersZero, 2)
	surveytest.NewWriter(t, c, "").Write(ordersZero, 1)
	runSteps(t, env, []step{
		{"topic delete orders", 0, "Deleted"},
		{"topic undelete orders", 1, "from offset 0 on is unknown, so it counts as aborted"},
		{"topic undelete orders --partial", 0, "counts as aborted. Undeleted"},
	})
	wantRecords(t, env, "orders", 1)
}

func awaitDeletedTopics(t *testing.T, c survey.Cluster, want string) {
	t.Helper()
	surveytest.Until(t, func(ctx context.Context) error {
		list, err := survey.ListDeletedTopics(ctx, c)
		got := ""
		for _, topic := range list.Topics {
			got += topic.Name
		}
		if err == nil && got != want {
			err = errors.New("the deleted topics are " + got)
		}
		return err
	})
}

func TestDeletedTopicExpires(t *testing.T) {
	c := surveytest.Start(t, "deleted.topic.retention.ms=1")
	surveytest.NewTopics(t, c, 1, "orders")
	runSteps(t, nil, []step{{"topic delete orders -b " + c.Addrs[0], 0, "brings it back"}})
	awaitDeletedTopics(t, c, "")
}

func TestDiskBudgetGivesUpTheOldestDeletedTopicFirst(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted, "log.disk.budget=16777216",
		"log.disk.budget.min.age.ms=0")
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	surveytest.NewTopics(t, c, 1, "older", "newer", "orders")
	w := surveytest.NewWriter(t, c, "")
	w.ValueBytes = 512 << 10
	fill := func(topic string, records int) {
		for range records {
			w.Write(survey.TopicPartition{Topic: topic}, 1)
		}
	}
	fill("older", 12)
	fill("newer", 4)
	runSteps(t, env, []step{{"topic delete older", 0, "back"}, {"topic delete newer", 0, "back"}})
	awaitDeletedTopics(t, c, "newerolder")
	fill("orders", 16)
	awaitDeletedTopics(t, c, "newer")
	runSteps(t, env, []step{
		{"topic describe orders", 0, "SIZE 0 1 1 1 0 16 16"},
		{"topic undelete newer", 0, "Undeleted"},
	})
}

// An exactly-once application commits its input offsets after the input topic is deleted.
func TestUndeleteKeepsOffsetsOfTransactionsAndShareGroups(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	surveytest.NewTopics(t, c, 1, "orders")
	surveytest.NewWriter(t, c, "").Write(ordersZero, 9)
	surveytest.Commit(t, c, "billing", ordersZero, 1)
	const shares = "kafka-share-groups --group queue "
	runSteps(t, env, []step{
		{shares + "--topic orders --reset-offsets --to-latest --execute --bootstrap-server $1",
			0, "9"},
	}, "$1", c.Addrs[0])
	request := func(req kmsg.Request, code func(kmsg.Response) int16) {
		surveytest.Until(t, func(ctx context.Context) error {
			resp, err := c.Request(ctx, 1, req)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(code(resp))
		})
	}
	request(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "app", CoordinatorType: 1},
		func(r kmsg.Response) int16 { return r.(*kmsg.FindCoordinatorResponse).ErrorCode })
	var app *kmsg.InitProducerIDResponse
	request(&kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: new("app"), TransactionTimeoutMillis: 60000, ProducerID: -1,
		ProducerEpoch: -1,
	}, func(r kmsg.Response) int16 {
		app = r.(*kmsg.InitProducerIDResponse)
		return app.ErrorCode
	})
	request(&kmsg.TxnOffsetCommitRequest{
		Version: 5, TransactionalID: "app", Group: "billing", ProducerID: app.ProducerID,
		ProducerEpoch: app.ProducerEpoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 6}},
		}},
	}, func(r kmsg.Response) int16 {
		return r.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	})
	runSteps(t, env, []step{{"topic delete orders", 0, "Deleted"}})
	surveytest.NewTopics(t, c, 1, "orders")
	if err := commitWithExpiry(t, c, 0); !errors.Is(err, kerr.CoordinatorLoadInProgress) {
		t.Errorf("a commit that would supersede the transaction's offset returns %v", err)
	}
	request(&kmsg.EndTxnRequest{
		Version: 5, TransactionalID: "app", ProducerID: app.ProducerID,
		ProducerEpoch: app.ProducerEpoch, Commit: true,
	}, func(r kmsg.Response) int16 { return r.(*kmsg.EndTxnResponse).ErrorCode })
	surveytest.AwaitEnd(t, c, "app")
	surveytest.Commit(t, c, "billing", ordersZero, 0)
	runSteps(t, env, []step{
		{"topic undelete orders --as old", 0, "Undeleted"},
		{"topic describe old", 0, "billing classic Empty 0 3"},
		{shares + "--describe --bootstrap-server $1", 0, "queue old 0 9"},
	}, "$1", c.Addrs[0])
}

func TestPartitionAddedAfterAnUndeleteBeginsAtItsEpoch(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	surveytest.NewTopics(t, c, 1, "orders")
	runSteps(t, env, []step{
		{"topic delete orders", 0, "Deleted"},
		{"topic undelete orders", 0, "Undeleted"},
		{"topic grow orders -p 2", 0, "2"},
	})
	resp, err := c.Request(t.Context(), 1, &kmsg.MetadataRequest{
		Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	partitions := resp.(*kmsg.MetadataResponse).Topics[0].Partitions
	if old, added := partitions[0].LeaderEpoch, partitions[1].LeaderEpoch; added != old {
		t.Errorf("the added partition has the epoch %d, and the undelete %d", added, old)
	}
}

// commitWithExpiry commits an offset of billing that is stored without a topic id.
func commitWithExpiry(t *testing.T, c survey.Cluster, offset int64) error {
	resp, err := c.Request(t.Context(), 1, &kmsg.OffsetCommitRequest{
		Version: 2, Group: "billing", Generation: -1, RetentionTimeMillis: 3600000,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
		}},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}

func TestSuccessorsTransactionsLeaveNoOutcomes(t *testing.T) {
	c := surveytest.Start(t, keepsDeleted)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	surveytest.NewTopics(t, c, 1, "orders")
	open := surveytest.NewWriter(t, c, "open")
	open.Write(ordersZero, 1)
	runSteps(t, env, []step{{"topic delete orders", 0, "Deleted"}})
	surveytest.NewTopics(t, c, 1, "orders")
	entries := func() int64 {
		resp, err := c.Request(t.Context(), 1, &kmsg.DescribeQuorumRequest{
			Topics: []kmsg.DescribeQuorumRequestTopic{{
				Topic:      "__cluster_metadata",
				Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1),
			}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return resp.(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0].HighWatermark
	}
	commit := func(w *surveytest.Writer, id string) (added int64) {
		before := entries()
		if err := w.Commit(); err != nil {
			t.Fatal(err)
		}
		surveytest.AwaitEnd(t, c, id)
		return entries() - before
	}
	later := surveytest.NewWriter(t, c, "later")
	later.Write(ordersZero, 1)
	if later, open := commit(later, "later"), commit(open, "open"); later != 0 || open != 1 {
		t.Errorf("the later transaction has written %d entries, and the open one %d", later, open)
	}
}
