package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/internal/testenv/memraft"
	"oncelog/protocol"
)

const (
	offsetsTopic      = cluster.ConsumerOffsets
	transactionsTopic = cluster.TransactionState
	shareStateTopic   = cluster.ShareGroupState
	metadataTopic     = "__cluster_metadata"

	// Endpoint types of DescribeCluster.
	endpointBrokers     int8 = 1
	endpointControllers int8 = 2

	// Replica IDs of Fetch and ListOffsets.
	consumerID      = -1
	debuggingID     = -2
	movingReplicaID = -3
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testLog returns a logger that writes to the test log.
func testLog(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelInfo}))
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(b []byte) (int, error) {
	w.t.Helper()
	w.t.Log(strings.TrimSpace(string(b)))
	return len(b), nil
}

// testConfig returns the configuration of a standalone broker in dir.
func testConfig(t testing.TB, dir string, settings ...string) *config.Broker {
	t.Helper()
	cfg, _, err := config.Load(config.LoadOptions{Set: append([]string{
		"listeners=PLAINTEXT://127.0.0.1:0",
		"log.dirs=" + dir,
		"node.id=1",
		"group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=2",
		"transaction.state.log.num.partitions=2",
	}, settings...)})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// startServer runs a broker until the end of the test. Its logs are on disk. Its metadata is in
// memory, which saves most of the startup time.
func startServer(t testing.TB, settings ...string) *Server {
	t.Helper()
	cfg := testConfig(t, t.TempDir(), settings...)
	return startServerWith(t, Options{Config: cfg, RaftStores: memraft.New()})
}

func startServerWith(t testing.TB, o Options) *Server {
	t.Helper()
	s, _ := startStoppable(t, o)
	return s
}

// startStoppable runs a broker until stop is called or the test ends.
func startStoppable(t testing.TB, o Options) (s *Server, stop func()) {
	t.Helper()
	if o.Logger == nil {
		o.Logger = testLog(t)
	}
	s, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Errorf("stop: %v", err)
		}
	})
	t.Cleanup(stop)
	return s, stop
}

func addressOf(s *Server) string { return s.Addrs()["PLAINTEXT"].String() }

// A client sends raw requests on one connection. Its methods fail the test on errors.
type client struct {
	t    testing.TB
	conn net.Conn
	next int32
}

func dial(t testing.TB, s *Server) *client {
	t.Helper()
	connect := net.Dial
	if l, ok := s.node.Listeners[0].Sockets[0].(*testenv.Listener); ok {
		connect = func(string, string) (net.Conn, error) { return l.Dial() }
	}
	conn, err := connect("tcp", addressOf(s))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &client{t: t, conn: conn}
}

// send sends a request and returns its correlation ID.
func (c *client) send(req kmsg.Request) int32 {
	c.t.Helper()
	c.next++
	c.write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req,
		c.next))
	return c.next
}

func (c *client) write(b []byte) {
	c.t.Helper()
	if _, err := c.conn.Write(b); err != nil {
		c.t.Fatal(err)
	}
}

// receive reads the next response, which must belong to req.
func (c *client) receive(req kmsg.Request, correlation int32) kmsg.Response {
	c.t.Helper()
	got, body := c.frame()
	if got != correlation {
		c.t.Fatalf("correlation ID %d, want %d", got, correlation)
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	if resp.IsFlexible() && req.Key() != 18 {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatalf("%s v%d: %v", kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	return resp
}

func (c *client) frame() (correlation int32, body []byte) {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(2 * time.Minute))
	var size [8]byte
	if _, err := io.ReadFull(c.conn, size[:]); err != nil {
		c.t.Fatal(err)
	}
	n := int(size[0])<<24 | int(size[1])<<16 | int(size[2])<<8 | int(size[3])
	body = make([]byte, n-4)
	if _, err := io.ReadFull(c.conn, body); err != nil {
		c.t.Fatal(err)
	}
	return int32(size[4])<<24 | int32(size[5])<<16 | int32(size[6])<<8 | int32(size[7]), body
}

// A typedRequest is a kmsg request whose response has the type R.
type typedRequest[R kmsg.Response] interface {
	kmsg.Request
	RequestWith(context.Context, kmsg.Requestor) (R, error)
}

// do sends a request and waits for its response.
func do[R kmsg.Response](c *client, req typedRequest[R]) R {
	c.t.Helper()
	return c.receive(req, c.send(req)).(R)
}

// expectClosed waits until the broker closes the connection without a response.
func (c *client) expectClosed() {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	b, err := io.ReadAll(c.conn)
	if ne, ok := err.(net.Error); ok && ne.Timeout() {
		c.t.Fatal("the connection is still open")
	}
	if len(b) > 0 {
		c.t.Fatalf("%d bytes before the end: %x", len(b), b)
	}
}

// createTopic creates a topic and returns its ID.
func (c *client) createTopic(name string, partitions int32, configs ...string) [16]byte {
	c.t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.TimeoutMillis = 10000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = partitions
	topic.ReplicationFactor = 1
	for _, kv := range configs {
		key, value, _ := strings.Cut(kv, "=")
		cfg := kmsg.NewCreateTopicsRequestTopicConfig()
		cfg.Name = key
		cfg.Value = &value
		topic.Configs = append(topic.Configs, cfg)
	}
	req.Topics = append(req.Topics, topic)
	resp := do(c, req)
	if code := resp.Topics[0].ErrorCode; code != 0 {
		c.t.Fatalf("create %s: error %d", name, code)
	}
	return resp.Topics[0].TopicID
}

// batch returns an uncompressed batch of n records with values of the given size.
func batch(t testing.TB, n, size int) protocol.Batch {
	t.Helper()
	return batchOf(t, protocol.BatchSpec{
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, n, size)
}

func batchOf(t testing.TB, spec protocol.BatchSpec, n, size int) protocol.Batch {
	t.Helper()
	if spec.BaseTimestamp == 0 {
		spec.BaseTimestamp = time.Now().UnixMilli()
	}
	var records []protocol.Record
	for i := range n {
		records = append(records, protocol.Record{
			Key: fmt.Appendf(nil, "key-%d", i), Value: make([]byte, size),
		})
	}
	b, err := protocol.AppendBatch(nil, spec, records)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// produceRequest builds a request for one partition.
func produceRequest(
	version int16, topic string, partition int32, acks int16, records []byte,
) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version = version
	req.Acks = acks
	req.TimeoutMillis = 10000
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition = partition
	rp.Records = records
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic = topic
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	return req
}

// produce appends a batch and returns its base offset.
func (c *client) produce(topic string, partition int32, b protocol.Batch) int64 {
	c.t.Helper()
	resp := do(c, produceRequest(11, topic, partition, -1, b))
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		c.t.Fatalf("produce to %s-%d: error %d", topic, partition, p.ErrorCode)
	}
	return p.BaseOffset
}

// fetchRequest builds a request for partitions of one topic, all at the same offset.
func fetchRequest(
	version int16, topic string, offset int64, partitions ...int32,
) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = version
	req.MaxWaitMillis = 0
	req.MinBytes = 1
	req.MaxBytes = 50 << 20
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic = topic
	for _, p := range partitions {
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition = p
		rp.FetchOffset = offset
		rp.PartitionMaxBytes = 1 << 20
		rt.Partitions = append(rt.Partitions, rp)
	}
	if len(partitions) > 0 {
		req.Topics = append(req.Topics, rt)
	}
	return req
}

func startLogged(t *testing.T, settings ...string) (*Server, *testenv.LogBuffer) {
	lines := &testenv.LogBuffer{}
	s := startServerWith(t, Options{
		Config: testConfig(t, t.TempDir(), settings...),
		Logger: slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelInfo})),
	})
	lines.Take("level=INFO")
	return s, lines
}

const waitTimeout = 20 * time.Second

// waitFor polls a condition that has no notification.
func waitFor(t testing.TB, what string, ok func() bool) {
	t.Helper()
	testenv.WaitFor(t, waitTimeout, what, ok)
}

func equal(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %s, want %s", what, got, want)
	}
}
