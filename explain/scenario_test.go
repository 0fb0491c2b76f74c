package explain

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// A scenario is a node in a synctest bubble, with the topic "orders" of one partition. Clients
// connect through pipes, from 10.0.0.7.
type scenario struct {
	*testing.T
	admin *surveytest.Cluster // in process, so it is not among the clients
	pipes *testenv.Listener
}

var orders = survey.TopicPartition{Topic: "orders"}

func tcp(address string) net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))
}

type serverEnd struct{ net.Conn }

func (serverEnd) LocalAddr() net.Addr  { return tcp("10.0.0.1:9092") }
func (serverEnd) RemoteAddr() net.Addr { return tcp("10.0.0.7:40000") }

func runScenario(t *testing.T, settings []string, body func(s *scenario)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scenario{T: t, pipes: testenv.NewListener("10.0.0.1:9092")}
		s.admin = surveytest.StartOn(t, s.pipes, append([]string{
			"auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0",
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
			"share.coordinator.state.topic.num.partitions=1",
		}, settings...)...)
		surveytest.NewTopics(t, s.admin, 1, orders.Topic)
		surveytest.Until(t, func(ctx context.Context) error {
			_, err := survey.CoordinatorOf(ctx, s.admin, survey.GroupCoordinator, "g")
			return err
		})
		s.pass(time.Second)
		body(s)
	})
}

func (s *scenario) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// pass lets time pass. It runs the steps every 3 s, as a consumer's loop would.
func (s *scenario) pass(d time.Duration, steps ...func()) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(3*time.Second, time.Until(end)))
		for _, step := range steps {
			step()
		}
	}
	synctest.Wait()
}

func (s *scenario) do(req kmsg.Request) kmsg.Response {
	s.Helper()
	resp, err := s.admin.Request(s.Context(), survey.AnyNode, req)
	s.must(err)
	return resp
}

// set sets a dynamic config.
func (s *scenario) set(kind kmsg.ConfigResourceType, name, key, value string) {
	resp := s.do(&kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key,
				Value: &value}},
		}},
	}).(*kmsg.IncrementalAlterConfigsResponse)
	s.must(survey.CodeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage))
}

func (s *scenario) allow(
	principal string, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string,
) {
	s.do(&kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kind, ResourceName: name,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal:           principal, Host: "*", Operation: op,
		PermissionType: kmsg.ACLPermissionTypeAllow,
	}}})
}

func (s *scenario) write(n int) { surveytest.NewWriter(s, s.admin, "").Write(orders, n) }

// addPartition adds orders-1, with three records.
func (s *scenario) addPartition() {
	s.do(&kmsg.CreatePartitionsRequest{
		TimeoutMillis: 9000,
		Topics:        []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 2}},
	})
	added := survey.TopicPartition{Topic: "orders", Partition: 1}
	surveytest.NewWriter(s, s.admin, "").Write(added, 3)
}

func (s *scenario) topicID() [16]byte {
	meta, err := survey.Metadata(s.Context(), s.admin, []string{orders.Topic})
	s.must(err)
	return meta.Topics[0].TopicID
}

func (s *scenario) explain(c survey.Cluster, subject Subject, name string) (Explanation, string) {
	s.Helper()
	e, err := Explain(s.Context(), c, subject, name, Options{})
	s.must(err)
	var b strings.Builder
	e.Print(&b)
	s.Log("\n" + b.String())
	return e, b.String()
}

// expect checks the verdict, the first finding's code, and texts that the finding must contain.
func (s *scenario) expect(
	subject Subject, name string, verdict Severity, code string, texts ...string,
) {
	s.Helper()
	e, _ := s.explain(s.admin, subject, name)
	if e.Verdict != verdict || len(e.Findings) == 0 || e.Findings[0].Code != code ||
		e.NotChecked != nil {
		s.Fatalf("want the verdict %s for the cause %s", verdict, code)
	}
	f := e.Findings[0]
	all := strings.Join(append(append(f.Evidence, f.Cause, f.Remedy), f.Commands...), "\n")
	for _, text := range texts {
		if !strings.Contains(all, text) {
			s.Errorf("the first finding lacks %q", text)
		}
	}
}

// stalled checks that the group "g" is stalled.
func (s *scenario) stalled(code string, texts ...string) {
	s.Helper()
	s.expect(Group, "g", Standstill, code, texts...)
}

func (s *scenario) healthy(subject Subject, name, summary string) {
	s.Helper()
	if e, _ := s.explain(s.admin, subject, name); e.Verdict != Healthy || e.NotChecked != nil ||
		!strings.Contains(e.Summary, summary) {
		s.Fatalf("want healthy, with %q", summary)
	}
}

// A client is one connection. It is a survey.Cluster, so that a surveytest.Writer can use it.
type client struct {
	*scenario
	conn *protocol.Client
	id   string
}

func (s *scenario) connect(id string) *client {
	near, far := net.Pipe()
	s.must(s.pipes.Offer(serverEnd{far}))
	c := &client{s, protocol.NewClient(near, id), id}
	s.Cleanup(c.close)
	return c
}

func (c *client) close() { c.conn.Close() }

func (c *client) Request(ctx context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
	return c.conn.Request(ctx, req)
}

func (c *client) send(req kmsg.Request) kmsg.Response {
	c.Helper()
	resp, err := c.conn.Request(c.Context(), req)
	c.must(err)
	return resp
}

// produce sends one record of the given size, and ignores the result.
func (c *client) produce(size int) {
	spec := protocol.BatchSpec{
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, BaseTimestamp: time.Now().UnixMilli(),
	}
	batch, _ := protocol.AppendBatch(nil, spec, []protocol.Record{{Value: make([]byte, size)}})
	c.send(&kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{
		Topic: orders.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
	}}})
}
