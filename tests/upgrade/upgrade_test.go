package upgrade

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// settings keep the fixtures small, and their offsets and transactional ids from expiring.
var settings = []string{
	"offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
	"offsets.retention.minutes=50000000",
	"transaction.remove.expired.transaction.cleanup.interval.ms=2000000000",
	// All records are older than the default retention, so a topic without its settings loses them.
	"log.initial.task.delay.ms=0", "log.retention.check.interval.ms=20",
}

var topics = []string{"last", "orders", "payments", "table"}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, dir string) *brokertest.Broker {
	return brokertest.StartIn(t, dir, settings...)
}

func client(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Addr()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AlwaysRetryEOF(),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerLinger(0), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(n int) time.Duration {
			return time.Duration(n) * 10 * time.Millisecond
		}))...)
	noError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// produce writes a record that is older than the default retention.
func produce(t *testing.T, cl *kgo.Client, topic string, partition int32, value string) {
	t.Helper()
	r := &kgo.Record{
		Topic: topic, Partition: partition, Key: []byte(value), Value: []byte(value),
		Timestamp: time.Unix(1e9, 0),
	}
	noError(t, cl.ProduceSync(t.Context(), r).FirstErr())
}

// unpack returns a copy of a fixture: the log directory data, with data.txt and settings.txt.
func unpack(t *testing.T, fixture string) string {
	brokertest.NeedOwn(t)
	z, err := zip.OpenReader(fixture)
	noError(t, err)
	defer z.Close()
	dir := t.TempDir()
	noError(t, os.CopyFS(dir, z))
	return dir
}

func sortedLines(lines []string) string {
	slices.Sort(lines)
	return strings.Join(lines, "\n") + "\n"
}

// describeData lists ids, partitions, all records and the group's offsets.
func describeData(t *testing.T, cl *kgo.Client) string {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	admin := kadm.NewClient(cl)
	m, err := admin.Metadata(ctx)
	noError(t, err)
	lines := []string{"cluster " + m.Cluster}
	for _, topic := range m.Topics {
		lines = append(lines,
			fmt.Sprintf("topic %s %x %d", topic.Topic, topic.ID[:], len(topic.Partitions)))
	}
	offsets, err := admin.FetchOffsets(ctx, "readers")
	noError(t, errors.Join(err, offsets.Error()))
	offsets.Each(func(o kadm.OffsetResponse) {
		lines = append(lines,
			fmt.Sprintf("offset %s-%d %d %q", o.Topic, o.Partition, o.At, o.Metadata))
	})
	cl.AddConsumeTopics(topics...)
	for _, r := range consume(t, cl, 26) {
		lines = append(lines, fmt.Sprintf("record %s-%d %d %s=%s %d producer %d",
			r.Topic, r.Partition, r.Offset, r.Key, r.Value, r.Timestamp.Unix(), r.ProducerID))
	}
	return sortedLines(lines)
}

func consume(t *testing.T, cl *kgo.Client, n int) (records []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(records) < n {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(records), n, err)
		}
		records = append(records, fetches.Records()...)
	}
	return records
}

// describeSettings lists the topic configs and users, which exist only in the metadata store.
func describeSettings(t *testing.T, cl *kgo.Client) string {
	admin := kadm.NewClient(cl)
	resources, err := admin.DescribeTopicConfigs(t.Context(), topics...)
	noError(t, err)
	var lines []string
	for _, r := range resources {
		noError(t, r.Err)
		for _, c := range r.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				lines = append(lines, fmt.Sprintf("%s %s=%s", r.Name, c.Key, c.MaybeValue()))
			}
		}
	}
	users, err := admin.DescribeUserSCRAMs(t.Context())
	noError(t, err)
	for name := range users {
		lines = append(lines, "user "+name)
	}
	return sortedLines(lines)
}

func compare(t *testing.T, dir, file, got string) {
	t.Helper()
	want, err := os.ReadFile(filepath.Join(dir, file))
	noError(t, err)
	if got != string(want) {
		t.Fatalf("got\n%swant\n%s", got, want)
	}
}

// checkTransactions resumes the id of the open transaction, which aborts it unless it has timed
// out.
func checkTransactions(t *testing.T, b *brokertest.Broker) {
	cl := client(t, b, kgo.TransactionalID("open"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	noError(t, cl.BeginTransaction())
	produce(t, cl, "payments", 1, "new")
	noError(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	fresh, _, err := client(t, b).ProducerID(t.Context())
	noError(t, err)
	cl.AddConsumeTopics("payments")
	var lines []string
	for _, r := range consume(t, cl, 4) {
		lines = append(lines, fmt.Sprintf("%d/%d %s", r.Partition, r.Offset, r.Value))
		if fresh <= r.ProducerID {
			t.Errorf("producer id %d was allocated after %d", fresh, r.ProducerID)
		}
	}
	got := sortedLines(lines)
	// After a failover, the next coordinator may repeat the abort marker.
	if strings.Replace(got, "1/7 ", "1/6 ", 1) !=
		"0/0 committed\n0/5 behind-open\n1/0 committed\n1/6 new\n" {
		t.Errorf("committed records:\n%s", got)
	}
}

func featureLevels(t *testing.T, from kmsg.Requestor) map[string]int16 {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "test"
	req.ClientSoftwareVersion = "1"
	resp, err := req.RequestWith(t.Context(), from)
	noError(t, err)
	noError(t, kerr.ErrorForCode(resp.ErrorCode))
	levels := map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	// Only its listing is new, so it need not wait for the last node.
	delete(levels, "eligible.leader.replicas.version")
	return levels
}

// checkFeatures returns an error unless the features that earlier releases lack are enabled.
func checkFeatures(t *testing.T, from kmsg.Requestor) error {
	levels := featureLevels(t, from)
	if levels["group.version"] != 1 || levels["share.version"] != 2 ||
		levels["streams.version"] != 1 {
		return fmt.Errorf("features %v", levels)
	}
	return nil
}

func TestEarlierReleasesAreServed(t *testing.T) {
	t.Parallel()
	fixtures, _ := filepath.Glob("testdata/*.zip")
	if len(fixtures) == 0 {
		t.Fatal("no fixtures")
	}
	for _, fixture := range fixtures {
		t.Run(filepath.Base(fixture), func(t *testing.T) {
			t.Parallel()
			dir := unpack(t, fixture)
			b := start(t, dir)
			for _, end := range []func(){b.Kill, b.Stop} {
				cl := client(t, b)
				compare(t, dir, "data.txt", describeData(t, cl))
				compare(t, dir, "settings.txt", describeSettings(t, cl))
				noError(t, checkFeatures(t, cl))
				cl.Close()
				end()
				b.Restart()
			}
			checkTransactions(t, b)
		})
	}
}
