package mirror

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

const (
	backlog = 300_000 // records of 1 KiB
	rounds  = 5       // after one that warms up
)

// A copier fills a topic of an Oncelog from that of the source.
type copier struct {
	name   string
	target *site
	pid    int   // of the process that fetches
	pids   []int // of all that work for it
}

// mirrorMakerTuning gives MirrorMaker large batches and buffers.
var mirrorMakerTuning = []string{
	"b.producer.batch.size=524288", "b.producer.linger.ms=1", "b.producer.send.buffer.bytes=-1",
	"a.consumer.max.poll.records=4000", "a.consumer.receive.buffer.bytes=-1",
	"a.consumer.max.partition.fetch.bytes=4194304",
}

func startMirrorMaker(b *testing.B, source *site, name string, tuning ...string) copier {
	target := startOncelog(b, 1)
	settings := []string{
		"clusters=a,b", "a->b.enabled=true", "b->a.emit.heartbeats.enabled=false", "topics=data",
		"a.bootstrap.servers=" + source.direct[0], "b.bootstrap.servers=" + target.direct[0],
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
		"plugin.discovery=service_load", "tasks.max=1", "replication.factor=1",
		"emit.heartbeats.enabled=false", "emit.checkpoints.enabled=false",
		"b.session.timeout.ms=120000", // it is paused while the backlog is written
	}
	for _, topic := range []string{
		"checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "config.storage",
		"offset.storage", "status.storage",
	} {
		settings = append(settings, topic+".replication.factor=1")
	}
	maker := startProgram(b, "java", "-Xmx1G", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", os.Getenv("MIRRORMAKER_JARS")+"/*", "org.apache.kafka.connect.mirror.MirrorMaker",
		writeFile(b, append(settings, tuning...)...)).Process.Pid
	return copier{name, target, maker, []int{maker, target.cluster.Nodes[0].PID()}}
}

func (c copier) cpu(b *testing.B) (seconds float64) {
	for _, pid := range c.pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		must(b, err)
		for _, field := range strings.Fields(string(stat))[13:15] {
			ticks, _ := strconv.Atoi(field)
			seconds += float64(ticks) / 100
		}
	}
	return seconds
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// BenchmarkCopy lets a mirror and MirrorMaker 2 catch up with the same backlogs in turn, and then
// measures the time from a send to the source until a consumer of the copy has the record.
func BenchmarkCopy(b *testing.B) {
	if os.Getenv("MIRRORMAKER_JARS") == "" {
		b.Skip("tests/suites/run move:bench supplies MirrorMaker")
	}
	source := startSource(b, 1)
	source.createTopics(4, "data")
	mirror := startOncelog(b, 1, mirrorOf(b, source.direct))
	pid := mirror.cluster.Nodes[0].PID()
	copiers := []copier{
		{"mirror", mirror, pid, []int{pid}}, startMirrorMaker(b, source, "mm2"),
		startMirrorMaker(b, source, "mm2-tuned", mirrorMakerTuning...),
	}
	producer := source.client(kgo.DefaultProduceTopic("data"),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	noise := make([]byte, 1<<20)
	written := int64(0)
	rand.NewChaCha8([32]byte{}).Read(noise)
	write := func(n int) {
		for i := range n {
			r := &kgo.Record{Partition: int32(i % 4), Value: noise[i%1000<<10:][:1<<10]}
			producer.Produce(b.Context(), r, nil)
		}
		must(b, producer.Flush(b.Context()))
		written += int64(n)
	}
	await := func(c copier) {
		admin := kadm.NewClient(c.target.client())
		testenv.Eventually(b, 3*timeout, func() error {
			workload.Wait(b.Context(), 10*time.Millisecond)
			if n := stableSum(b.Context(), admin, "data"); n < written {
				return fmt.Errorf("%s has %d of %d records", c.name, n, written)
			}
			return nil
		})
	}
	write(1)
	for _, c := range copiers {
		await(c)
		syscall.Kill(c.pid, syscall.SIGSTOP)
	}
	figures := map[string][]float64{}
	for round := range 1 + rounds {
		write(backlog)
		for _, c := range copiers {
			syscall.Sync()
			cpu := c.cpu(b)
			began := time.Now()
			syscall.Kill(c.pid, syscall.SIGCONT)
			await(c)
			const megabytes = backlog * 1024 / 1e6
			rate := megabytes / time.Since(began).Seconds()
			if round > 0 {
				figures[c.name+"-MB/s"] = append(figures[c.name+"-MB/s"], rate)
				figures[c.name+"-cpu-s/GB"] = append(figures[c.name+"-cpu-s/GB"],
					(c.cpu(b)-cpu)/megabytes*1000)
			}
			syscall.Kill(c.pid, syscall.SIGSTOP)
		}
	}
	b.Log(figures)
	for unit, values := range figures {
		b.ReportMetric(median(values), unit)
	}
	for _, c := range copiers {
		syscall.Kill(c.pid, syscall.SIGCONT)
		await(c)
		const n = 5000
		b.ReportMetric(lagP99(b, producer, c.target, n), c.name+"-lag-p99-ms")
		written += n
		syscall.Kill(c.pid, syscall.SIGSTOP)
	}
	for _, c := range copiers {
		syscall.Kill(c.pid, syscall.SIGCONT)
	}
}

// lagP99 sends 500 records a second.
func lagP99(b *testing.B, producer *kgo.Client, target *site, n int) float64 {
	from := map[int32]kgo.Offset{}
	ends, err := kadm.NewClient(target.client()).ListEndOffsets(b.Context(), "data")
	must(b, err)
	ends.Each(func(o kadm.ListedOffset) { from[o.Partition] = kgo.NewOffset().At(o.Offset) })
	consumer := target.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"data": from}))
	go func() {
		workload.Wait(b.Context(), time.Second) // for the consumer
		tick := time.Tick(2 * time.Millisecond)
		for i := range n {
			<-tick
			now := binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))
			producer.Produce(b.Context(), &kgo.Record{Partition: int32(i % 4), Value: now}, nil)
		}
	}()
	var lags []float64
	for len(lags) < n {
		consumer.PollFetches(b.Context()).EachRecord(func(r *kgo.Record) {
			sent := time.Unix(0, int64(binary.BigEndian.Uint64(r.Value)))
			lags = append(lags, time.Since(sent).Seconds()*1000)
		})
	}
	slices.Sort(lags)
	return lags[n*99/100]
}

// BenchmarkPromote measures the command for 1,000 partitions with records, after the source has
// stood still.
func BenchmarkPromote(b *testing.B) {
	source := startSource(b, 1)
	source.createTopics(1000, "data")
	var records []*kgo.Record
	for i := range int32(1000) {
		records = append(records, &kgo.Record{Topic: "data", Partition: i})
	}
	must(b, source.client().ProduceSync(b.Context(), records...).FirstErr())
	for _, nodes := range []int{1, 3} {
		for name, line := range map[string]string{"move": "promote", "forced": "promote --force"} {
			var seconds []float64
			for range 3 {
				mirror := startOncelog(b, nodes, mirrorOf(b, source.direct))
				mirror.awaitCut(1)
				began := time.Now()
				mirror.run("mirror "+line, 0)
				seconds = append(seconds, time.Since(began).Seconds())
				mirror.killAll()
			}
			b.Log(name, nodes, seconds)
			b.ReportMetric(median(seconds), fmt.Sprintf("%s-%d-s", name, nodes))
		}
	}
}
