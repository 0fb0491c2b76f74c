package conformance

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// queueSettings let a share group get its partitions without delay.
var queueSettings = []string{
	"offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=2",
	"group.share.min.heartbeat.interval.ms=50", "group.share.heartbeat.interval.ms=50",
	"group.share.assignment.interval.ms=0", "errors.deadletterqueue.auto.create.topics.enable=true",
}

// fillQueue creates topic "jobs" with n numbered records in one partition, and configures share
// group "workers". It returns a client.
func fillQueue(
	t *testing.T, ctx context.Context, opts []kgo.Opt, replicas int16, n int,
) *kgo.Client {
	cl := queueClient(t, opts)
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, replicas, nil, "jobs"); err != nil {
		t.Fatal(err)
	}
	group := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "share.delivery.count.limit", Value: new("3")},
			{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.jobs")},
			{Name: "errors.deadletterqueue.copy.record.enable", Value: new("true")},
		},
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{group},
	}).RequestWith(ctx, cl)
	if err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatalf("group configs: %v, %+v", err, resp)
	}
	var records []*kgo.Record
	for i := range n {
		records = append(records, record("jobs", 0, fmt.Sprint(i)))
	}
	mustProduce(t, ctx, cl, records...)
	return cl
}

func queueClient(t *testing.T, base []kgo.Opt, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, base...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func queueWorker(t *testing.T, base []kgo.Opt, opts ...kgo.Opt) *kgo.Client {
	return queueClient(t, base, append(opts, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"),
		kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(100*time.Millisecond))...)
}

// Record 3 is rejected, record 5 always released, and record 7 released once.
func TestShareGroupRetriesAndGivesUp(t *testing.T) {
	t.Parallel()
	ctx := within(t, time.Minute)
	opts := clientOptions(brokertest.Start(t, queueSettings...))
	fillQueue(t, ctx, opts, 1, 30)
	worker := queueWorker(t, opts)
	deliveries := map[int64]int32{}
	for left := 30 + 2 + 1; left > 0 && ctx.Err() == nil; {
		for _, r := range worker.PollFetches(ctx).Records() {
			left--
			deliveries[r.Offset]++
			if r.DeliveryCount() != deliveries[r.Offset] ||
				string(r.Value) != fmt.Sprint(r.Offset) {
				t.Fatalf("offset %d is %s in delivery %d", r.Offset, r.Value, r.DeliveryCount())
			}
			switch {
			case r.Offset == 3:
				r.Ack(kgo.AckReject)
			case r.Offset == 5, r.Offset == 7 && r.DeliveryCount() == 1:
				r.Ack(kgo.AckRelease)
			default:
				r.Ack(kgo.AckAccept)
			}
		}
	}
	if err := worker.FlushAcks(ctx); err != nil || len(deliveries) != 30 || deliveries[5] != 3 {
		t.Fatalf("deliveries %v: %v", deliveries, err)
	}
	var dead string
	reader := queueClient(t, opts, kgo.ConsumeTopics("dlq.jobs"))
	for len(dead) < 2 && ctx.Err() == nil {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { dead += string(r.Value) })
	}
	if dead != "35" {
		t.Errorf("dead-letter records %q", dead)
	}
}

// The leader is killed half way. Every record arrives, and none after its confirmed acceptance.
func TestShareGroupSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	const records = 200
	ctx := within(t, 2*time.Minute)
	c := brokertest.StartCluster(t, 3, queueSettings...)
	opts := append(clientOptions(&c.Nodes[0].Broker), kgo.SeedBrokers(c.Addrs()...))
	leader, _, _ := fillQueue(t, ctx, opts, 3, records).PartitionLeader("jobs", 0)
	failed := make(chan error, 1)
	worker := queueWorker(t, opts, kgo.ShareAckCallback(func(_ *kgo.Client, r kgo.ShareAckResults) {
		if !r.Ok() && len(failed) == 0 {
			failed <- r.Error()
		}
	}))
	seen := map[int64]bool{}
	accepted := map[int64]bool{}
	for len(seen) < records {
		polled := worker.PollFetches(ctx).Records()
		for _, r := range polled {
			seen[r.Offset] = true
			if accepted[r.Offset] {
				t.Fatalf("offset %d came again", r.Offset)
			}
			r.Ack(kgo.AckAccept)
		}
		if err := worker.FlushAcks(ctx); err != nil || ctx.Err() != nil {
			t.Fatalf("%d records have arrived: %v", len(seen), err)
		}
		select {
		case <-failed:
		default:
			for _, r := range polled {
				accepted[r.Offset] = true
			}
		}
		if len(accepted) >= records/2 && c.Node(leader).Running() {
			c.Node(leader).Kill()
		}
	}
	if c.Node(leader).Running() {
		t.Errorf("only %d acceptances were confirmed", len(accepted))
	}
}
