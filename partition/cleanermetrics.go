package partition

import (
	"iter"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The cleaner's metrics. The names in parentheses are Kafka's.
var (
	cleanerRuns    = cleanerDesc("runs_total", "Number of finished compactions.")
	cleanerRead    = cleanerDesc("read_bytes_total", "Bytes read by compactions.")
	cleanerWritten = cleanerDesc("written_bytes_total", "Bytes written by compactions.")
	cleanerRecopy  = cleanerDesc("recopy_percent",
		"Percentage of read bytes that the last compaction rewrote (cleaner-recopy-percent).")
	cleanerBuffer = cleanerDesc("max_buffer_utilization_percent",
		"Offset map utilization of the last compaction (max-buffer-utilization-percent).")
	cleanerTime = cleanerDesc("max_clean_time_seconds",
		"Duration of the last compaction (max-clean-time-secs).")
	cleanerDelay = cleanerDesc("max_compaction_delay_seconds",
		"Longest delay beyond max.compaction.lag.ms (max-compaction-delay-secs).")
	cleanerDirty = cleanerDesc("max_dirty_percent",
		"Dirty ratio of the dirtiest log that can be cleaned (max-dirty-percent).")
	cleanerUncleanable = cleanerDesc("uncleanable_partitions",
		"Number of uncleanable logs (uncleanable-partitions-count).")
	cleanerUncleanableBytes = cleanerDesc("uncleanable_bytes",
		"Dirty bytes in uncleanable logs (uncleanable-bytes).")
	cleanerSinceLastRun = cleanerDesc("time_since_last_run_seconds",
		"Time since the cleaner last checked for dirty logs (time-since-last-run-ms).")
)

func cleanerDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("oncelog_cleaner_"+name, help, nil, nil)
}

var cleanerDescs = []*prometheus.Desc{
	cleanerRuns, cleanerRead, cleanerWritten, cleanerRecopy, cleanerBuffer, cleanerTime,
	cleanerDelay, cleanerDirty, cleanerUncleanable, cleanerUncleanableBytes, cleanerSinceLastRun,
}

// cleanerStats holds the cleaner's counters and the statistics of its last compaction.
type cleanerStats struct {
	mu                  sync.Mutex
	runs                int64
	read, written       int64 // bytes
	recopy, utilization float64
	took                time.Duration
	evaluatedAt         time.Time
}

func (s *cleanerStats) recordEvaluation(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evaluatedAt = now
}

func (s *cleanerStats) recordCompaction(c *compaction, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs++
	s.read += c.read
	s.written += c.written
	s.utilization = 100 * c.keys.Utilization()
	s.took = took
	s.recopy = 0
	if c.read > 0 {
		s.recopy = 100 * float64(c.written) / float64(c.read)
	}
}

// collect sends the cleaner's metrics, aggregated over the partitions.
func (c *cleaner) collect(to chan<- prometheus.Metric, all iter.Seq[*Partition], now time.Time) {
	if c == nil {
		return
	}
	var dirtiest, uncleanableBytes float64
	var uncleanable int
	var delay time.Duration
	for p := range all {
		d, skipped := p.cleaning.status()
		if skipped {
			uncleanable++
			uncleanableBytes += float64(d.bytes)
			continue
		}
		dirtiest = max(dirtiest, d.ratio())
		delay = max(delay, d.overdue)
	}
	s := &c.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	send := func(d *prometheus.Desc, kind prometheus.ValueType, v float64) {
		to <- prometheus.MustNewConstMetric(d, kind, v)
	}
	send(cleanerRuns, prometheus.CounterValue, float64(s.runs))
	send(cleanerRead, prometheus.CounterValue, float64(s.read))
	send(cleanerWritten, prometheus.CounterValue, float64(s.written))
	send(cleanerRecopy, prometheus.GaugeValue, s.recopy)
	send(cleanerBuffer, prometheus.GaugeValue, s.utilization)
	send(cleanerTime, prometheus.GaugeValue, s.took.Seconds())
	send(cleanerDelay, prometheus.GaugeValue, delay.Seconds())
	send(cleanerDirty, prometheus.GaugeValue, 100*dirtiest)
	send(cleanerUncleanable, prometheus.GaugeValue, float64(uncleanable))
	send(cleanerUncleanableBytes, prometheus.GaugeValue, uncleanableBytes)
	since := time.Duration(0)
	if !s.evaluatedAt.IsZero() {
		since = now.Sub(s.evaluatedAt)
	}
	send(cleanerSinceLastRun, prometheus.GaugeValue, since.Seconds())
}
