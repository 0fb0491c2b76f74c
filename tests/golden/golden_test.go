package golden

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// expected is the expect.json of a data set: the state that Kafka reported.
type expected struct {
	Partitions []expectedPartition
}

type expectedPartition struct {
	Topic               string
	Partition           int32
	TopicID             string
	LogStartOffset      int64
	HighWatermark       int64
	LastStableOffset    int64
	LogEndOffset        int64
	AbortedTransactions []aborted
	Producers           []struct {
		ProducerID            int64
		ProducerEpoch         int16
		LastSequence          int32
		CoordinatorEpoch      int32
		CurrentTxnStartOffset int64
	}
	LeaderEpochs []struct {
		Epoch       int32
		StartOffset int64
	}
	Batches []expectedBatch
}

type aborted struct{ ProducerID, FirstOffset int64 }

type expectedBatch struct {
	BaseOffset, LastOffset int64
	LeaderEpoch, Size      int32
	CRC                    uint32
	ProducerID             int64
	BaseSequence           int32
	Transactional          bool
	Marker                 any
	Records                []struct {
		Offset, Timestamp int64
		Key, Value        []byte
		Headers           []struct {
			Key   string
			Value []byte
		}
	}
}

// settings disable retention, compaction and expiry, because the data sets have old timestamps.
var settings = []string{
	"log.initial.task.delay.ms=3600000", "log.cleaner.enable=false",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000",
	"transactional.id.expiration.ms=2147483647", "offsets.retention.minutes=2147483647",
	"group.initial.rebalance.delay.ms=0",
}

// After an import by move or copy, the broker serves the same batches, offsets, aborted
// transactions and epochs as Kafka. Producers continue their sequences.
func TestImportedDirectoriesAreServed(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	for i, set := range []string{
		"plain", "txn", "compacted", "appendtime", "epochs", "killed", "killed-recovered",
		"coordinators",
	} {
		t.Run(set, func(t *testing.T) {
			t.Parallel()
			e := readExpected(t, set)
			dir := t.TempDir()
			src := filepath.Join(dir, "kafka")
			if err := os.CopyFS(src, os.DirFS(filepath.Join("testdata", set, "data"))); err != nil {
				t.Fatal(err)
			}
			args := []string{
				"import", "--topic-set", "retention.ms=-1",
				"--set", "log.dirs=" + filepath.Join(dir, "data"), src,
			}
			if set == "coordinators" {
				args = append(args, "--partial")
			}
			if i%2 == 0 {
				args = append(args, "--copy")
			}
			run(t, args...)
			b := brokertest.StartIn(t, dir, settings...)
			for _, p := range e.Partitions {
				s := partitionChecker{t: t, broker: b, set: set, want: p}
				s.check()
			}
			if set == "coordinators" {
				checkCoordinators(t, b)
			}
			b.Stop()
			run(t, "check", "--quiet", b.Dir())
			kept, _ := filepath.Glob(src + "/*-[0-9]*")
			if i%2 == 0 && len(kept) != len(e.Partitions) || i%2 == 1 && len(kept) > 0 {
				t.Errorf("partitions left in the source: %v", kept)
			}
			b.Restart()
			for _, p := range e.Partitions {
				s := partitionChecker{t: t, broker: b, set: set, want: p}
				s.connect()
				s.checkBatches(s.fetchAll(0))
			}
		})
	}
}

// The broker rejects a Kafka directory and suggests the import command. It starts after the import.
func TestStartOnKafkaDirectory(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	if err := os.CopyFS(data, os.DirFS("testdata/metadata/data")); err != nil {
		t.Fatal(err)
	}
	set := []string{
		"--set", "log.dirs=" + data, "--set", "listeners=PLAINTEXT://127.0.0.1:0",
		"--set", "http.listener=",
	}
	out, err := exec.Command(brokertest.Binary(t),
		append([]string{"serve"}, set...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), `"oncelog import `+data+`"`) ||
		strings.Count(string(out), "oncelog:") != 1 {
		t.Fatalf("%v\n%s", err, out)
	}
	run(t, append([]string{"import", data}, set...)...)
	b := brokertest.StartIn(t, dir, append(settings, "offsets.topic.num.partitions=3")...)
	cl := newClient(t, b, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	record := &kgo.Record{Topic: "orders", Key: []byte("c"), Value: []byte("new")}
	if err := cl.ProduceSync(ctx, record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	fetches := cl.PollFetches(ctx) // the group resumes after the imported records
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "new" {
		t.Errorf("%v, %v", records, fetches.Err0())
	}
	if strays, _ := filepath.Glob(data + "/*-stray"); len(strays) > 0 {
		t.Errorf("%v", strays)
	}
}

// newClient returns a client with short back-offs that is closed when the test ends.
func newClient(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	backoff := func(n int) time.Duration { return time.Duration(n) * 10 * time.Millisecond }
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Addr()), kgo.RetryBackoffFn(backoff),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF())...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func readExpected(t *testing.T, set string) (e expected) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", set, "expect.json"))
	if err == nil {
		err = json.Unmarshal(data, &e)
	}
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// run runs the broker's binary, which must succeed.
func run(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(brokertest.Binary(t), args...).CombinedOutput(); err != nil {
		t.Fatalf("broker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}
