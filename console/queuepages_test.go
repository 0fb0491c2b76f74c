package console_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui/uitest"
	"oncelog/internal/admin/queue"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const (
	workersPath = groupPath + "?name=workers"
	redrivePath = "/ui/groups/redrive?name=workers"
)

// withDeadLetters lets the share group "workers" reject the n records of orders.
func withDeadLetters(t *testing.T, c *surveytest.Cluster, n int) {
	surveytest.NewTopics(t, c, 1, "orders", "dlq.orders")
	req := new(kmsg.IncrementalAlterConfigsRequest)
	type setting = kmsg.IncrementalAlterConfigsRequestResourceConfig
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "dlq.orders",
		Configs: []setting{{Name: "errors.deadletterqueue.group.enable", Value: new("true")}},
	}, {
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []setting{
			{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.orders")},
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	if _, err := c.Request(t.Context(), survey.AnyNode, req); err != nil {
		t.Fatal(err)
	}
	surveytest.NewWriter(t, c, "").Write(orders, n)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs...), kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	surveytest.Until(t, func(ctx context.Context) error {
		for _, r := range client.PollFetches(ctx).Records() {
			r.Ack(kgo.AckReject)
			n--
		}
		if n > 0 {
			return fmt.Errorf("%d records are left", n)
		}
		return client.FlushAcks(ctx)
	})
}

func awaitQueue(t *testing.T, b *uitest.Browser, want func(queue.Partition) bool) {
	t.Helper()
	surveytest.Until(t, func(context.Context) error {
		var page struct{ Queue queue.Queue }
		b.JSON(workersPath, &page)
		if len(page.Queue.Partitions) != 1 ||
			!want(page.Queue.Partitions[0]) {
			return fmt.Errorf("%+v", page.Queue)
		}
		return nil
	})
}

var quickShareGroups = []string{
	"group.share.min.heartbeat.interval.ms=50", "group.share.heartbeat.interval.ms=50",
	"share.coordinator.state.topic.num.partitions=1",
}

func TestConcurrentRedrivesPutEachRecordBackOnce(t *testing.T) {
	c := surveytest.StartThree(t, quickShareGroups...)
	withDeadLetters(t, c, 3)
	b := as(t, c, "al")
	awaitQueue(t, b, func(p queue.Partition) bool { return p.Dead == 3 })
	wantText(t, b.Get(workersPath), "Waiting 0 Locked 0 Retried 0 Dead 3", "Redrive")
	if _, body := b.Post(redrivePath, "dryRun", "yes"); !strings.Contains(body, "Would put 3") {
		t.Error(body)
	}
	var runs sync.WaitGroup
	for range 2 {
		runs.Go(func() { b.Post(redrivePath) }) // one may fence the other
	}
	runs.Wait()
	wantPost(t, b, http.StatusOK, redrivePath)
	awaitQueue(t, b, func(p queue.Partition) bool { return p.Dead == 0 })
	var group survey.Group
	b.JSON(workersPath, &group)
	if group.Lag.Records != 3 {
		t.Errorf("%+v", group)
	}
}

func TestRedriveRunsWithTheRightsOfItsUser(t *testing.T) {
	c := surveytest.Start(t,
		append(quickShareGroups, withAuthorizer, "super.users=User:root;User:ANONYMOUS")...)
	withDeadLetters(t, c, 2)
	root := as(t, c, "root")
	al := as(t, c, "al")
	awaitQueue(t, root, func(p queue.Partition) bool { return p.Dead == 2 })
	allow := func(actions, resources string) {
		wantPost(t, root, http.StatusOK, aclsPath+"/allow", rule("al", actions, resources)...)
	}
	allow("describe", "group:workers orders")
	wantText(t, al.Get(workersPath), "lacks the right describe-configs on workers", "Dead –")
	allow("read,describe-configs", "group:workers orders dlq.*")
	allow("write", "dlq.* transactional-id:workers-redrive")
	wantPost(t, al, http.StatusForbidden, redrivePath)
	wantText(t, al.Get(workersPath), "Waiting 0 Locked 0 Retried 0 Dead 2")
	allow("write", "orders")
	if _, body := al.Post(redrivePath); !strings.Contains(body, "Put 2 dead-letter records") {
		t.Error(body)
	}
}
