package dataapi

import (
	"maps"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/fetch"
	"oncelog/protocol/report"
)

// Metrics holds the counters of Produce and Fetch. Updating them needs no label lookup and no
// allocation.
type Metrics struct {
	sessions *fetch.Sessions
	streams  atomic.Int64

	produceErrors errorCounters
	fetchErrors   errorCounters

	mu      sync.RWMutex
	topics  map[string]*topicCounters // guarded by mu
	deleted report.Traffic            // the sum of the deleted topics' counters; guarded by mu
}

// topicCounters count the traffic of one topic.
type topicCounters struct {
	bytesIn, recordsIn, bytesOut atomic.Int64
}

// errorCounters count by error code.
type errorCounters struct {
	byCode sync.Map // int16 -> *atomic.Int64
}

func (c *errorCounters) inc(code int16) {
	n, ok := c.byCode.Load(code)
	if !ok {
		n, _ = c.byCode.LoadOrStore(code, new(atomic.Int64))
	}
	n.(*atomic.Int64).Add(1)
}

// NewMetrics returns registered metrics.
func NewMetrics(r prometheus.Registerer, sessions *fetch.Sessions) *Metrics {
	m := &Metrics{sessions: sessions, topics: make(map[string]*topicCounters)}
	r.MustRegister(m)
	return m
}

// topic returns the counters of a topic, creating them if necessary.
func (m *Metrics) topic(name string) *topicCounters {
	m.mu.RLock()
	c := m.topics[name]
	m.mu.RUnlock()
	if c != nil {
		return c
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c = m.topics[name]
	if c == nil {
		c = new(topicCounters)
		m.topics[name] = c
	}
	return c
}

var (
	sessionsDesc = prometheus.NewDesc("oncelog_fetch_sessions", "Incremental fetch sessions.",
		nil, nil)
	sessionPartsDesc = prometheus.NewDesc("oncelog_fetch_session_partitions",
		"Partitions in incremental fetch sessions.", nil, nil)
	streamsDesc = prometheus.NewDesc("oncelog_replication_streams",
		"Followers to which this node sends records as they are appended.", nil, nil)
	errorsDesc = prometheus.NewDesc("oncelog_request_errors_total",
		"Partition errors in responses, by API and code.", []string{"api", "code", "error"}, nil)
	topicInDesc = prometheus.NewDesc("oncelog_topic_received_bytes_total",
		"Bytes of batches appended for producers.", []string{"topic"}, nil)
	topicRecordsDesc = prometheus.NewDesc("oncelog_topic_received_records_total",
		"Records appended for producers.", []string{"topic"}, nil)
	topicOutDesc = prometheus.NewDesc("oncelog_topic_sent_bytes_total",
		"Bytes of batches fetched.", []string{"topic"}, nil)
)

func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		sessionsDesc, sessionPartsDesc, streamsDesc, errorsDesc, topicInDesc,
		topicRecordsDesc, topicOutDesc,
	} {
		ch <- d
	}
}

func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
	}
	sessions, partitions := m.sessions.Count()
	gauge(sessionsDesc, float64(sessions))
	gauge(sessionPartsDesc, float64(partitions))
	gauge(streamsDesc, float64(m.streams.Load()))
	m.produceErrors.collect(ch, "Produce")
	m.fetchErrors.collect(ch, "Fetch")
	m.collectTopics(ch)
}

func (c *errorCounters) collect(ch chan<- prometheus.Metric, api string) {
	c.byCode.Range(func(code, n any) bool {
		name := "UNKNOWN_SERVER_ERROR"
		if err, ok := kerr.ErrorForCode(code.(int16)).(*kerr.Error); ok {
			name = err.Message
		}
		ch <- prometheus.MustNewConstMetric(errorsDesc, prometheus.CounterValue,
			float64(n.(*atomic.Int64).Load()),
			api, strconv.Itoa(int(code.(int16))), name)
		return true
	})
}

func (m *Metrics) collectTopics(ch chan<- prometheus.Metric) {
	m.mu.RLock()
	topics := maps.Clone(m.topics)
	m.mu.RUnlock()
	for name, c := range topics {
		counter := func(d *prometheus.Desc, v int64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), name)
		}
		counter(topicInDesc, c.bytesIn.Load())
		counter(topicRecordsDesc, c.recordsIn.Load())
		counter(topicOutDesc, c.bytesOut.Load())
	}
}

// ForgetTopics drops the counters of topics that have been deleted.
func (m *Metrics) ForgetTopics(names []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range names {
		if c := m.topics[name]; c != nil {
			c.addTo(&m.deleted)
		}
		delete(m.topics, name)
	}
}

// CountSent adds to the record bytes that consumers have received from a topic.
func (m *Metrics) CountSent(topic string, bytes int) { m.topic(topic).bytesOut.Add(int64(bytes)) }

// Traffic returns the sums of all counters.
func (m *Metrics) Traffic() report.Traffic {
	m.mu.RLock()
	defer m.mu.RUnlock()
	t := m.deleted
	for _, c := range m.topics {
		c.addTo(&t)
	}
	t.ProduceErrors = m.produceErrors.sum()
	t.FetchErrors = m.fetchErrors.sum()
	return t
}

func (c *topicCounters) addTo(t *report.Traffic) {
	t.RecordsIn += c.recordsIn.Load()
	t.BytesIn += c.bytesIn.Load()
	t.BytesOut += c.bytesOut.Load()
}

func (c *errorCounters) sum() (n int64) {
	for _, count := range c.byCode.Range {
		n += count.(*atomic.Int64).Load()
	}
	return n
}
