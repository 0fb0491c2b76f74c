package conformance

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// settings shorten the broker's delays.
var settings = []string{
	"group.initial.rebalance.delay.ms=0",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=100",
	"offsets.topic.num.partitions=" + testenv.Size("2", "50"),
	"transaction.state.log.num.partitions=" + testenv.Size("2", "50"),
}

// within returns a context that expires after d or when the test ends.
func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

var nameCounter atomic.Int64

// uniqueName returns a name that no other test or earlier run uses.
func uniqueName(t *testing.T, what string) string {
	return fmt.Sprintf("%s-%s-%d-%d", what, sanitize(t.Name()), time.Now().UnixNano(),
		nameCounter.Add(1))
}

func sanitize(s string) string {
	b := []byte(s)
	for i, c := range b {
		if c != '-' && (c < '0' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') {
			b[i] = '-'
		}
	}
	return string(b[:min(len(b), 120)])
}

// clientOptions returns the options that all franz-go clients share.
func clientOptions(b *brokertest.Broker) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(b.Addr()),
		kgo.AlwaysRetryEOF(), // a kill may hit the first request of a connection
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
	}
}

// newClient returns a client that is closed when the test ends.
func newClient(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(clientOptions(b), opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// newTopic creates a topic and waits until it can be used.
func newTopic(
	t *testing.T, b *brokertest.Broker, partitions int32, configs map[string]*string,
) string {
	t.Helper()
	topic := uniqueName(t, "topic")
	adm := kadm.NewClient(newClient(t, b))
	ctx := within(t, 20*time.Second)
	resp, err := adm.CreateTopic(ctx, partitions, 1, configs, topic)
	if err != nil || resp.Err != nil {
		t.Fatalf("create %s: %v, %v", topic, err, resp.Err)
	}
	for ctx.Err() == nil {
		ends, err := adm.ListEndOffsets(ctx, topic)
		if err == nil && ends.Error() == nil && len(ends[topic]) == int(partitions) {
			return topic
		}
	}
	t.Fatalf("topic %s never became usable", topic)
	return ""
}

func record(topic string, partition int32, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}
}

func mustProduce(t *testing.T, ctx context.Context, cl *kgo.Client, rs ...*kgo.Record) {
	t.Helper()
	if err := cl.ProduceSync(ctx, rs...).FirstErr(); err != nil {
		t.Fatalf("produce: %v", err)
	}
	// franz-go sends a topic's first records before it stores the topic's partitions. Until then,
	// EndTransaction sees no records and silently aborts.
	for _, r := range rs {
		testenv.WaitFor(t, time.Minute, "the partitions of "+r.Topic, func() bool {
			leader, _, _ := cl.PartitionLeader(r.Topic, r.Partition)
			return leader >= 0
		})
	}
}

// committed returns a topic's committed records up to the last stable offset, by partition.
func committed(t *testing.T, b *brokertest.Broker, topic string) map[int32][]*kgo.Record {
	t.Helper()
	return readAll(t, b, topic, kgo.ReadCommitted())
}

// uncommitted reads all records of a topic up to the high watermark.
func uncommitted(t *testing.T, b *brokertest.Broker, topic string) map[int32][]*kgo.Record {
	t.Helper()
	return readAll(t, b, topic, kgo.ReadUncommitted())
}

// readAll returns the records that are visible at an isolation level. It also fetches markers, to
// detect the end of each partition. The last visible offset must not be an aborted record.
func readAll(
	t *testing.T, b *brokertest.Broker, topic string, level kgo.IsolationLevel,
) map[int32][]*kgo.Record {
	t.Helper()
	ctx := within(t, 30*time.Second)
	adm := kadm.NewClient(newClient(t, b))
	list := adm.ListEndOffsets
	if level == kgo.ReadCommitted() {
		list = adm.ListCommittedOffsets
	}
	ends, err := list(ctx, topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		t.Fatalf("end offsets of %s: %v", topic, err)
	}
	from := map[int32]kgo.Offset{}
	for p, o := range ends[topic] {
		if o.Offset > 0 {
			from[p] = kgo.NewOffset().At(0)
		}
	}
	got := map[int32][]*kgo.Record{}
	if len(from) == 0 {
		return got
	}
	cl := newClient(t, b, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}),
		kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(100*time.Millisecond))
	defer cl.Close()
	for len(from) > 0 {
		fs := cl.PollFetches(ctx)
		if err := fs.Err0(); err != nil {
			t.Fatalf("read %s: %v", topic, err)
		}
		fs.EachError(func(_ string, p int32, err error) {
			t.Fatalf("read %s-%d: %v", topic, p, err)
		})
		fs.EachPartition(func(ftp kgo.FetchTopicPartition) {
			for _, r := range ftp.Records {
				if r.Offset < ends[topic][ftp.Partition].Offset && !r.Attrs.IsControl() {
					got[ftp.Partition] = append(got[ftp.Partition], r)
				}
			}
			n := len(ftp.Records)
			if n > 0 && ftp.Records[n-1].Offset >= ends[topic][ftp.Partition].Offset-1 {
				delete(from, ftp.Partition)
			}
		})
	}
	return got
}

func values(rs []*kgo.Record) []string {
	var vs []string
	for _, r := range rs {
		vs = append(vs, string(r.Value))
	}
	return vs
}

func wantValues(t *testing.T, what string, got []*kgo.Record, want ...string) {
	t.Helper()
	if !slices.Equal(values(got), want) {
		t.Errorf("%s: got %q, want %q", what, values(got), want)
	}
}

func numbered(prefix string, n int) []string {
	var vs []string
	for i := range n {
		vs = append(vs, prefix+strconv.Itoa(i))
	}
	return vs
}
