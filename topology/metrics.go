package topology

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// stats are the counters of one lane since this process received it.
type stats struct {
	batches, records, failures, deadLetters int
	fired, late                             int
	skipped                                 int64
	claims, restored, inFlight              int
	processTime, commitTime, restoreTime    time.Duration

	phase                   phase
	logNext                 int64 // lane log offset that the last restore has reached
	next                    int64 // committed input offset, as far as it is restored
	start, end              int64 // of the input partition
	size                    table.Size
	timers, watermarkMillis int64
}

func (s *stats) noteProgress(p lane.Progress, t table.Table) {
	s.next = p.Next
	s.timers = p.Timers
	s.watermarkMillis = p.Watermark
	_, s.size = t.State()
}

// A phase is a part of a session.
type phase int

const (
	claiming phase = iota
	restoring
	running
)

func (s stats) lag() int64 { return max(s.end-max(s.next, s.start), 0) }

type laneStats struct {
	mu    sync.Mutex
	stats stats
}

func (l *laneStats) update(f func(*stats)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.stats)
}

func (l *laneStats) load() (s stats) {
	l.update(func(current *stats) { s = *current })
	return s
}

// A sample is the value of one metric. Names that end in _total are counters.
type sample struct {
	name, help string
	value      float64
}

func (s stats) samples() []sample {
	return []sample{
		{"batches_total", "Batches committed.", float64(s.batches)},
		{"records_total", "Input records committed.", float64(s.records)},
		{"failed_attempts_total", "Failed calls of process or commit.", float64(s.failures)},
		{"dead_letters_total", "Records sent to the dead-letter topic.", float64(s.deadLetters)},
		{"skipped_offsets_total", "Input offsets that were gone.", float64(s.skipped)},
		{"late_records_total", "Records that came after their window had closed.", float64(s.late)},
		{"process_seconds_total", "Time spent decoding and processing.", s.processTime.Seconds()},
		{"commit_seconds_total", "Time spent in commit and transactions.", s.commitTime.Seconds()},
		{"batches_in_flight", "Batches between cut and commit.", float64(s.inFlight)},
		{"lag_records", "Input offsets not yet committed.", float64(s.lag())},
		{"table_keys", "Keys in the table.", float64(s.size.Keys - s.timers)},
		{"table_bytes", "Encoded size of the table.", float64(s.size.Bytes)},
		{"timers", "Timers that are set.", float64(s.timers)},
		{"timers_fired_total", "Timers that have fired.", float64(s.fired)},
		{"watermark_seconds", "The watermark in Unix time.", float64(s.watermarkMillis) / 1000},
		{"claims_total", "Sessions started.", float64(s.claims)},
		{"restored_records_total", "Log records read by restores.", float64(s.restored)},
		{"restore_seconds_total", "Time spent claiming and restoring.", s.restoreTime.Seconds()},
	}
}

// collector reports the lanes that the process owns at the time of a scrape.
type collector struct {
	descs   []*prometheus.Desc // in the order of stats.samples
	workers func() []*worker
}

func newCollector(name string, workers func() []*worker) *collector {
	c := &collector{workers: workers}
	for _, s := range (stats{}).samples() {
		c.descs = append(c.descs, prometheus.NewDesc("topology_"+s.name, s.help,
			[]string{"stage", "partition"}, prometheus.Labels{"topology": name}))
	}
	return c
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		ch <- desc
	}
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	for _, w := range c.workers() {
		partition := strconv.Itoa(int(w.partition))
		for i, s := range w.stats.load().samples() {
			kind := prometheus.GaugeValue
			if strings.HasSuffix(s.name, "_total") {
				kind = prometheus.CounterValue
			}
			ch <- prometheus.MustNewConstMetric(c.descs[i], kind, s.value, w.stage.Name, partition)
		}
	}
}
