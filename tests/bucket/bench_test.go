package bucket

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

const (
	records = 400_000 // of 1,000 bytes
	rounds  = 5       // after one that warms up
	unpaced = 0
)

func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)))]
}

func cpuSeconds(b *testing.B, pid string) (seconds float64) {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	must(b, err)
	for _, field := range strings.Fields(string(stat))[13:15] {
		ticks, _ := strconv.Atoi(field)
		seconds += float64(ticks) / 100
	}
	return seconds
}

// produce offers a number of megabytes per second, and returns the rate that it has reached.
func produce(b *testing.B, cl *kgo.Client, n, offered int) float64 {
	value := make([]byte, 1000)
	began := time.Now()
	for i := range n {
		if i%1000 == 0 && offered != unpaced {
			due := began.Add(time.Duration(i/1000) * time.Second / time.Duration(offered))
			workload.Wait(b.Context(), time.Until(due))
		}
		cl.Produce(b.Context(), &kgo.Record{Value: value}, nil)
	}
	must(b, cl.Flush(b.Context()))
	return float64(n) / 1000 / time.Since(began).Seconds()
}

// fillTier returns a log whose first records are only in the tier.
func fillTier(b *testing.B, records int, brokers ...string) *tieredLog {
	l := newTieredLog(b, brokers...)
	must(b, l.alter("segment.bytes=67108864"))
	produce(b, l.cl, records+70_000, unpaced)
	testenv.Eventually(b, 3*timeout, func() error {
		if start := l.offset(earliestLocal); start < int64(records) {
			return fmt.Errorf("the local log starts at %d", start)
		}
		return nil
	})
	return l
}

// readTiers reads the logs in turn, and reports the medians.
func readTiers(b *testing.B, logs map[string]*tieredLog, pids map[string]string) {
	figures := map[string][]float64{}
	for round := range 1 + rounds {
		for name, l := range logs {
			cl := l.brokers.NewClient(kgo.ConsumeTopics(l.name))
			cpu := cpuSeconds(b, pids[name])
			began := time.Now()
			for n := 0; n < records; {
				fetches := cl.PollFetches(b.Context())
				must(b, fetches.Err())
				n += fetches.NumRecords()
			}
			rate := records / 1000 / time.Since(began).Seconds()
			if round > 0 {
				figures[name+"-MB/s"] = append(figures[name+"-MB/s"], rate)
				figures[name+"-cpu-s/GB"] = append(figures[name+"-cpu-s/GB"],
					(cpuSeconds(b, pids[name])-cpu)/records*1e6)
			}
			cl.Close()
		}
	}
	b.Log(figures)
	for unit, values := range figures {
		b.ReportMetric(quantile(values, 0.5), unit)
	}
}

// BenchmarkTieredRead has one consumer read a tier in a directory, and one behind a server that
// takes 30 ms for each request.
func BenchmarkTieredRead(b *testing.B) {
	dir := b.TempDir()
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		workload.Wait(r.Context(), 30*time.Millisecond)
		http.ServeFile(w, r, dir+strings.TrimPrefix(r.URL.Path, "/logs"))
	}))
	defer slow.Close()
	s := newSite(b, 1, "file:"+dir)
	s.Start()
	n := s.Nodes[0]
	logs := map[string]*tieredLog{"oncelog": fillTier(b, records, s.Addrs()...)}
	pids := map[string]string{"oncelog": strconv.Itoa(n.PID()), "kafka": os.Getenv("KAFKA_PID")}
	if addr := brokertest.External(); addr != "" {
		logs["kafka"] = fillTier(b, records, addr)
	}
	readTiers(b, logs, pids)

	s.Stop()
	n.Set("remote.log.storage.url=s3://logs?region=us-east-1&endpoint="+slow.URL,
		"remote.log.manager.task.interval.ms=30000")
	s.Start()
	n.AllowErrors() // that server cannot list
	readTiers(b, map[string]*tieredLog{"30ms": logs["oncelog"]},
		map[string]string{"30ms": strconv.Itoa(n.PID())})
}

// BenchmarkBackup compares a node that writes a point each second with one that has no bucket.
// While commits are timed, they are paced and points are frequent, so that over 1% meet a cut.
func BenchmarkBackup(b *testing.B) {
	for round := range 2 * rounds {
		name := []string{"plain", "backup"}[round%2]
		b.Run(name, func(b *testing.B) {
			s := newSite(b, 1, "")
			url := newBucket(b)
			if name == "backup" {
				s.Nodes[0].Set("remote.log.storage.url="+url, "backup.interval.ms=20")
			}
			s.Start()
			l := &tieredLog{t: b, brokers: s.Addrs(), name: "data"}
			_, err := kadm.NewClient(l.client()).CreateTopic(b.Context(), 1, -1, nil, l.name)
			must(b, err)
			cl := l.client(kgo.TransactionalID("t"))
			commits := []float64{}
			for end := time.Now().Add(3 * time.Second); time.Now().Before(end); {
				workload.Wait(b.Context(), 2*time.Millisecond)
				must(b, cl.BeginTransaction())
				must(b, cl.ProduceSync(b.Context(), kgo.StringRecord("a")).FirstErr())
				began := time.Now()
				must(b, cl.EndTransaction(b.Context(), kgo.TryCommit))
				commits = append(commits, time.Since(began).Seconds()*1000)
			}
			b.ReportMetric(quantile(commits, 0.99), "commit-p99-ms")
			b.ReportMetric(slices.Max(commits), "commit-max-ms")
			if name == "backup" {
				points := backupsIn(b, url)
				b.ReportMetric(float64(len(points))/float64(len(commits)), "points/commit")
				s.run("kafka-configs --alter --entity-type brokers --entity-default "+
					"--add-config backup.interval.ms=1000", 0)
			}
			cl = l.client()
			pid := strconv.Itoa(s.Nodes[0].PID())
			cpu := cpuSeconds(b, pid)
			b.ReportMetric(produce(b, cl, records, 100), "paced-MB/s")
			if name == "backup" {
				s.run("backup now", 0)
			}
			b.ReportMetric((cpuSeconds(b, pid)-cpu)/records*1e6, "paced-cpu-s/GB")
			b.ReportMetric(produce(b, cl, 4*records, unpaced), "produce-MB/s")
		})
	}
}

// BenchmarkReplacedNode measures the time from the start of an empty node until it is in sync. It
// has to copy the active segment.
func BenchmarkReplacedNode(b *testing.B) {
	const tail = records
	for _, records := range []int{records, 10 * records} {
		b.Run(fmt.Sprint(records/1000, "MB"), func(b *testing.B) {
			s := startSite(b, 3)
			l := fillTier(b, records, s.Addrs()...)
			n := s.Node(3)
			must(b, l.alter("segment.bytes=1073741824"))
			produce(b, l.cl, tail, unpaced)
			n.Kill()
			n.Wipe()
			s.await("cluster replace 3 --yes", 0)
			describe := "kafka-topics --describe --topic " + l.name
			s.await(describe, 0, `Isr: \d,\d\s`)
			began := time.Now()
			n.Restart()
			s.await(describe, 0, `Isr: \d,\d,\d`)
			b.ReportMetric(time.Since(began).Seconds(), "in-sync-s")
		})
	}
}
