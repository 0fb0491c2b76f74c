package partition

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"oncelog/logdir"
)

var partitionLabels = []string{"topic", "partition"}

// The per-partition metrics. They are computed during a scrape and cost nothing in between.
var (
	sizeDesc      = desc("size_bytes", "Size of the partition's segments.")
	startDesc     = desc("start_offset", "First offset of the partition.")
	endDesc       = desc("end_offset", "Offset of the next record.")
	watermarkDesc = desc("high_watermark", "Offset up to which records are committed.")
	stableDesc    = desc("last_stable_offset", "Offset up to which all transactions have ended.")
	stableLagDesc = desc("last_stable_offset_lag",
		"Offsets between the last stable offset and the high watermark.")
	openDesc   = desc("open_transactions", "Transactions without a marker yet.")
	oldestDesc = desc("oldest_open_transaction_seconds",
		"Age of the oldest open transaction, 0 without one.")
	futureDesc = desc("future_timestamp_seconds",
		"How far the largest record timestamp is in the future, or 0. It delays retention.")
	offlineDesc = desc("offline", "1 if the partition is offline because of a storage error.")
)

// The metrics of a log directory; see rescue.go.
var (
	truncatedRecordsDesc = prometheus.NewDesc("oncelog_truncated_committed_records_total",
		"Committed records and markers that replicas have truncated because a leader lacked them.",
		nil, nil)
	truncatedDirsDesc = prometheus.NewDesc("oncelog_truncated_directories",
		"Stray directories that hold committed records which a replica has truncated.", nil, nil)
)

func desc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("oncelog_partition_"+name, help, partitionLabels, nil)
}

// collector is the prometheus.Collector of a log directory.
type collector struct{ s *LogDir }

func (c collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		sizeDesc, startDesc, endDesc, watermarkDesc, stableDesc, stableLagDesc, openDesc,
		oldestDesc, futureDesc, offlineDesc, truncatedRecordsDesc, truncatedDirsDesc,
	} {
		to <- d
	}
	for _, d := range cleanerDescs {
		to <- d
	}
}

func (c collector) Collect(to chan<- prometheus.Metric) {
	now := c.s.env.clock.Now()
	c.s.env.cleaner.collect(to, c.s.All(), now)
	to <- prometheus.MustNewConstMetric(truncatedRecordsDesc, prometheus.CounterValue,
		float64(c.s.copies.records.Load()))
	to <- prometheus.MustNewConstMetric(truncatedDirsDesc, prometheus.GaugeValue,
		float64(c.s.countStrayCopies()))
	for p := range c.s.All() {
		o := p.Offsets()
		labels := metricLabels(&p.key)
		gauge := func(d *prometheus.Desc, v float64) {
			to <- &gauge{d, labels, dto.Gauge{Value: &v}}
		}
		gauge(offlineDesc, boolToFloat(p.Err() != nil))
		gauge(sizeDesc, float64(p.Size()))
		gauge(startDesc, float64(p.servedTier().logStart(o.Start)))
		gauge(endDesc, float64(o.End))
		gauge(watermarkDesc, float64(o.HW))
		gauge(stableDesc, float64(o.LSO))
		gauge(stableLagDesc, float64(o.HW-o.LSO))
		open, oldest := p.OpenTransactions(now)
		gauge(openDesc, float64(open))
		gauge(oldestDesc, oldest.Seconds())
		ahead, _ := p.futureMillis(now)
		gauge(futureDesc, float64(ahead)/1000)
	}
}

// gauge is one metric of a partition. The gauges of a partition share their labels, which would
// otherwise dominate the allocations of a scrape.
type gauge struct {
	desc   *prometheus.Desc
	labels []*dto.LabelPair // sorted by name
	value  dto.Gauge
}

func (g *gauge) Desc() *prometheus.Desc { return g.desc }

func (g *gauge) Write(to *dto.Metric) error {
	to.Label = g.labels
	to.Gauge = &g.value
	return nil
}

// metricLabels returns a partition's labels, sorted by name.
func metricLabels(k *logdir.Key) []*dto.LabelPair {
	index := strconv.Itoa(int(k.Index))
	return []*dto.LabelPair{
		{Name: &partitionLabels[1], Value: &index},
		{Name: &partitionLabels[0], Value: &k.Topic},
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
