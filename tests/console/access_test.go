//go:build browser

package console

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// ACLs need an authorizer, and Redrive needs dead-letter records.
func TestBrowserManagesRightsAndAQueue(t *testing.T) {
	s := &stage{t: t, Broker: brokertest.StartIn(t, t.TempDir(), "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")}
	s.admin = kadm.NewClient(s.client("admin"))
	_, err := s.admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:"+hostile).
		Groups(hostile).ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	s.check(err)
	_, err = s.admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{
		{User: "billing", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"},
	})
	s.check(err)
	s.rejectOrders("workers")
	const queue = "/ui/groups/view?name=workers"
	s.await(queue, "Redrive", true)
	crawl(t, s.URL(), "/ui/access", "/ui/access/acls", "/ui/access/why", "/ui/access/quotas", queue)
	s.await("/ui/topics", "dlq.orders.redriven", true)
}

// rejectOrders leaves a share group with a dead-letter record, and without members.
func (s *stage) rejectOrders(group string) {
	ctx := s.t.Context()
	s.createTopics(2, "orders")
	_, err := s.admin.CreateTopic(ctx, 1, 1,
		map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, "dlq.orders")
	s.check(err)
	req := kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.orders")},
				{Name: "share.auto.offset.reset", Value: new("earliest")},
			},
		}},
	}
	producer := s.client("checkout")
	_, err = req.RequestWith(ctx, producer)
	s.check(err)
	s.check(producer.ProduceSync(ctx, order(1)).FirstErr())
	worker := s.client("worker-1", kgo.ConsumeTopics("orders"), kgo.ShareGroup(group))
	defer worker.Close()
	for _, r := range worker.PollFetches(ctx).Records() {
		r.Ack(kgo.AckReject)
	}
	s.check(worker.FlushAcks(ctx))
}
