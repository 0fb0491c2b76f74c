package survey_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func recordWriter(t *testing.T, c *surveytest.Cluster, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs...),
		kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// readAll follows the cursors of a query to the end of the log, and counts the pages.
func readAll(t *testing.T, c survey.Cluster, q survey.RecordQuery, from string) (
	records []survey.Record, pages int,
) {
	t.Helper()
	q.Topic = "t"
	q.Backward = from == "latest"
	q.ScanBytes = cmp.Or(q.ScanBytes, 1<<30)
	q.From, _ = survey.ParseDestination(from)
	for {
		page, err := survey.ReadRecords(t.Context(), c, q)
		pages++
		if err != nil || page.Problems != nil || len(page.Records) > q.Limit ||
			page.Next != "" && page.Next == q.Cursor {
			t.Fatalf("%+v: %v, %v, next %q", q, err, page.Problems, page.Next)
		}
		records = append(records, page.Records...)
		q.Cursor = page.Next
		if q.Cursor == "" {
			return records, pages
		}
	}
}

func places(records []survey.Record) (all []string) {
	for _, r := range records {
		all = append(all, fmt.Sprint(r.Partition, ":", r.Offset))
	}
	return all
}

// Batches of all codecs and very different sizes are spread over three leaders. Paging in both
// directions must return each record once, and in order unless the budget is small.
func TestPagesHaveEveryRecordOnce(t *testing.T) {
	c := surveytest.StartThree(t)
	ctx := t.Context()
	if err := survey.CreateTopic(ctx, c, "t", 6, 1, nil); err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	start := time.Now().Truncate(time.Second)
	var want, keyed []string
	for _, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(),
		kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		var records []*kgo.Record
		for i := range 40 {
			size := 100
			if i < 12 && codec == kgo.NoCompression() {
				size = 300 << 10
			}
			records = append(records, &kgo.Record{
				Partition: random.Int32N(5), Key: fmt.Append(nil, i%4), Value: make([]byte, size),
				Timestamp: start.Add(time.Duration(len(want)+i) * time.Second),
			})
		}
		writer := recordWriter(t, c, kgo.ProducerBatchCompression(codec))
		if err := writer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			want = append(want, fmt.Sprint(r.Partition, ":", r.Offset))
			if r.Key[0] == '1' {
				keyed = append(keyed, want[len(want)-1])
			}
		}
	}
	all := survey.RecordQuery{Partition: survey.AllPartitions, Limit: 30}
	for from, want := range map[string][]string{
		"earliest": want, "latest": want,
		start.Add(150 * time.Second).Format(time.RFC3339): want[150:],
	} {
		records, _ := readAll(t, c, all, from)
		if from == "latest" {
			slices.Reverse(records)
		}
		if got := places(records); !slices.Equal(got, want) {
			t.Errorf("from %s:\n got %v\nwant %v", from, got, want)
		}
	}
	all.Key = []byte("1")
	all.Limit = 100
	for _, all.ScanBytes = range []int{0, 1} {
		for _, from := range []string{"earliest", "latest"} {
			records, pages := readAll(t, c.OverSockets(t), all, from)
			got := slices.Sorted(slices.Values(places(records)))
			if !slices.Equal(got, slices.Sorted(slices.Values(keyed))) ||
				pages > 1 != (all.ScanBytes == 1) ||
				records[0].Partition != protocol.KeyPartition(all.Key, 6) {
				t.Errorf("key from %s: %d pages with %v", from, pages, places(records))
			}
		}
	}

	c.Stop(3)
	page, err := survey.ReadRecords(ctx, c, survey.RecordQuery{
		Topic: "t", Partition: survey.AllPartitions, Limit: 10,
	})
	if err != nil || len(page.Records) != 10 || len(page.Problems[0].Partitions) != 2 {
		t.Errorf("without a node: %+v, %v", page.Problems, err)
	}
}

func TestRecordsShowTheirTransactions(t *testing.T) {
	c := surveytest.Start(t)
	ctx := t.Context()
	if err := survey.CreateTopic(ctx, c, "t", 1, 1, nil); err != nil {
		t.Fatal(err)
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(client *kgo.Client, ends ...kgo.TransactionEndTry) {
		check(client.BeginTransaction())
		check(client.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr())
		// franz-go may finish a topic's first record before it lists the partition. Ending the
		// transaction then would pass that partition over.
		surveytest.Until(t, func(context.Context) error {
			if leader, _, _ := client.PartitionLeader("t", 0); leader < 0 {
				return kerr.LeaderNotAvailable
			}
			return nil
		})
		for _, end := range ends {
			check(client.EndTransaction(ctx, end))
		}
	}
	a := recordWriter(t, c, kgo.TransactionalID("a"))
	b := recordWriter(t, c, kgo.TransactionalID("b"))
	write(a, kgo.TryAbort)
	write(a, kgo.TryCommit)
	write(a)
	write(b, kgo.TryAbort)
	write(b, kgo.TryCommit)
	write(b) // so the marker before it is written
	_, err := survey.Produce(ctx, c, "t", survey.Record{})
	check(err)
	want := []string{
		"aborted", "aborted marker", "committed", "committed marker", "open held",
		"aborted held", "aborted marker held", "committed held", "committed marker held",
		"open held", "held",
	}
	for _, limit := range []int{1, 50} {
		for _, from := range []string{"earliest", "latest"} {
			records, _ := readAll(t, c, survey.RecordQuery{Limit: limit, Markers: true}, from)
			got := make([]string, len(records))
			for _, r := range records {
				got[r.Offset] = strings.TrimSpace(r.Transaction +
					map[bool]string{true: " marker"}[r.Marker] +
					map[bool]string{true: " held"}[r.Unstable])
			}
			if !slices.Equal(got, want) {
				t.Errorf("%d from %s: %q", limit, from, got)
			}
		}
	}
	if records, _ := readAll(t, c, survey.RecordQuery{Limit: 2}, "latest"); len(records) != 7 {
		t.Errorf("without markers: %v", places(records))
	}
}

// The log is faked as compaction leaves it, with offsets that are far apart, and a damaged batch.
func TestGapsAreCrossedInFewReads(t *testing.T) {
	c := surveytest.Start(t)
	reads := 0
	if err := survey.CreateTopic(t.Context(), c, "t", 1, 1, nil); err != nil {
		t.Fatal(err)
	}
	var log []protocol.Batch
	for _, offset := range []int64{5, 100, 1e9} {
		b, _ := protocol.AppendBatch(nil,
			protocol.BatchSpec{BaseOffset: offset, KeepDeltas: true, Codec: protocol.CodecGzip},
			[]protocol.Record{{OffsetDelta: 1}, {OffsetDelta: 9}})
		log = append(log, b)
	}
	log[1][protocol.BatchHeaderLen]++
	compacted := survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			resp, err := c.Request(ctx, node, req)
			switch req := req.(type) {
			case *kmsg.ListOffsetsRequest:
				if req.Topics[0].Partitions[0].Timestamp == -1 {
					resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset = 2e9
				}
			case *kmsg.FetchRequest:
				reads++
				row := &resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
				row.ErrorCode = 0
				row.HighWatermark = 2e9
				row.LastStableOffset = 2e9
				for _, b := range log {
					if b.Header().LastOffset() >= req.Topics[0].Partitions[0].FetchOffset {
						row.RecordBatches = append(row.RecordBatches, b...)
					}
				}
			}
			return resp, err
		})
	for _, from := range []string{"earliest", "latest"} {
		records, _ := readAll(t, compacted, survey.RecordQuery{Limit: 50}, from)
		if from == "latest" {
			slices.Reverse(records)
		}
		got := fmt.Sprint(places(records))
		if got != "[0:6 0:14 0:100 0:1000000001 0:1000000009]" ||
			records[2].Error == "" || reads > 200 {
			t.Errorf("from %s: %s in %d reads", from, got, reads)
		}
	}
}

func TestProduceKeepsNullAndEmptyApart(t *testing.T) {
	c := surveytest.Start(t)
	ctx := t.Context()
	if err := survey.CreateTopic(ctx, c, "t", 7, 1, nil); err != nil {
		t.Fatal(err)
	}
	for _, data := range [][]byte{nil, {}, []byte("some key")} {
		sent, err := survey.Produce(ctx, c, "t", survey.Record{
			Partition: survey.AllPartitions, Key: data, Value: data,
			Headers: []protocol.Header{{Key: "h", Value: data}},
		})
		if err != nil {
			t.Fatal(err)
		}
		got, err := survey.ReadRecord(ctx, c,
			survey.TopicPartition{Topic: "t", Partition: sent.Partition}, sent.Offset)
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range [][]byte{got.Key, got.Value, got.Headers[0].Value} {
			if !bytes.Equal(part, data) || (part == nil) != (data == nil) {
				t.Errorf("sent %#v, got %#v", data, part)
			}
		}
		java := kgo.StickyKeyPartitioner(nil).ForTopic("t").Partition(&kgo.Record{Key: data}, 7)
		if data != nil && int(sent.Partition) != java {
			t.Errorf("%q is in partition %d, want %d", data, sent.Partition, java)
		}
	}
}
