package bucket

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/workload"
)

// total returns the sum of a metric over all nodes.
func (s *site) total(metric string) (sum float64) {
	for _, n := range s.Nodes {
		sum += s.metricOf(n, metric)
	}
	return sum
}

// writeEverywhere writes a record of a size to each partition of a topic.
func writeEverywhere(t testing.TB, cl *kgo.Client, topic string, partitions int32, bytes int) {
	var batch []*kgo.Record
	value := make([]byte, bytes)
	for i := range partitions {
		batch = append(batch, &kgo.Record{Topic: topic, Partition: i, Value: value})
	}
	must(t, cl.ProduceSync(t.Context(), batch...).FirstErr())
}

// costOfBackups returns the objects of an average backup, and how often a byte is uploaded.
func costOfBackups(s *site, backups int, partitions int32, bytes int) (puts, uploads float64) {
	cl := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	_, err := kadm.NewClient(cl).CreateTopic(s.t.Context(), partitions, 1, nil, "data")
	must(s.t, err)
	for range backups {
		writeEverywhere(s.t, cl, "data", partitions, bytes)
		s.await("backup now", 0)
	}
	written := float64(backups) * float64(partitions) * float64(bytes)
	return s.total("oncelog_bucket_uploaded_objects_total") / float64(backups),
		s.total("oncelog_bucket_uploaded_bytes_total") / written
}

const defaultTaskInterval = "remote.log.manager.task.interval.ms=30000"

func TestRequestsDoNotFollowThePartitions(t *testing.T) {
	s := startSite(t, 3, defaultTaskInterval)
	if puts, uploads := costOfBackups(s, 45, 60, 10_000); puts > 8 || uploads > 2 {
		t.Errorf("a backup takes %v objects, and a byte %v uploads", puts, uploads)
	}
	s.run("backup verify", 0, "intact: 1 topic")
}

// BenchmarkRequests writes between two backups what 1,000 partitions get in 10 s at 20 MB/s.
func BenchmarkRequests(b *testing.B) {
	puts, uploads := costOfBackups(startSite(b, 3, defaultTaskInterval), 48, 1000, 200_000)
	b.ReportMetric(puts, "puts/backup")
	b.ReportMetric(uploads, "uploads/byte")
}

// BenchmarkIdle measures a node with 10,000 partitions that each have a record, and then the backup
// of one more record.
func BenchmarkIdle(b *testing.B) {
	const idleTime = 60 * time.Second
	for _, kind := range []string{"plain", "bucket", "tiered"} {
		b.Run(kind, func(b *testing.B) {
			url := newBucket(b)
			if kind == "plain" {
				url = ""
			}
			s := newSite(b, 1, url, defaultTaskInterval, "log.retention.check.interval.ms=300000")
			s.Start()
			s.run(fmt.Sprint("kafka-topics --create --topic data --partitions 5000 "+
				"--config remote.storage.enable=", kind == "tiered"), 0)
			s.run("kafka-topics --alter --topic data --partitions 10000", 0)
			cl := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
			writeEverywhere(b, cl, "data", 10_000, 10)
			if url != "" {
				s.await("backup now", 0)
				before := s.metric("oncelog_bucket_uploaded_bytes_total")
				writeEverywhere(b, cl, "data", 1, 10)
				began := time.Now()
				s.run("backup now", 0)
				b.ReportMetric(time.Since(began).Seconds(), "backup-s")
				b.ReportMetric(s.metric("oncelog_bucket_uploaded_bytes_total")-before, "backup-B")
			}
			cl.Close()
			workload.Wait(b.Context(), idleTime/2)
			pid := strconv.Itoa(s.Nodes[0].PID())
			cpu := cpuSeconds(b, pid)
			workload.Wait(b.Context(), idleTime)
			b.ReportMetric((cpuSeconds(b, pid)-cpu)*1000/idleTime.Seconds(), "cpu-ms/s")
		})
	}
}
