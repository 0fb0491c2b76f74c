package tracing

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/internal/loglimit"
)

const (
	// maxQueued bounds the traces that wait. Further ones are dropped. A trace has less than 16 KB.
	maxQueued = 256
	// closeGrace is how long a stop waits for the collector.
	closeGrace = time.Second
)

// An exporter posts traces in the background. Those that arrive during one post share the next.
type exporter struct {
	collector     *collector
	log           *slog.Logger
	warnings      loglimit.Limiter
	sent, dropped prometheus.Counter
	ctx           context.Context
	cancel        context.CancelFunc
	sender        sync.WaitGroup

	mu struct {
		sync.Mutex
		queue           []message
		running, closed bool
	}
}

func newExporter(c *collector, log *slog.Logger, r prometheus.Registerer) *exporter {
	traces := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "oncelog_traces_total",
		Help: "Traces of slow requests, by result: sent to the collector, or dropped.",
	}, []string{"result"})
	r.MustRegister(traces)
	e := &exporter{
		collector: c, log: log,
		sent: traces.WithLabelValues("sent"), dropped: traces.WithLabelValues("dropped"),
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

func (e *exporter) add(trace message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.closed || len(e.mu.queue) == maxQueued {
		e.dropped.Inc()
		return
	}
	e.mu.queue = append(e.mu.queue, trace)
	if !e.mu.running {
		e.mu.running = true
		e.sender.Go(e.run)
	}
}

// take empties the queue. If it is empty already, the sender must end.
func (e *exporter) take() (traces []message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	traces, e.mu.queue = e.mu.queue, nil
	e.mu.running = len(traces) > 0
	return traces
}

func (e *exporter) run() {
	// An idle connection would keep two goroutines.
	defer e.collector.client.CloseIdleConnections()
	for traces := e.take(); len(traces) > 0; traces = e.take() {
		result := e.sent
		if err := e.post(traces); err != nil {
			result = e.dropped
			e.log.Log(e.ctx, e.warnings.Level("", nil),
				"traces are dropped; check tracing.endpoint and the collector", "error", err)
		}
		result.Add(float64(len(traces)))
	}
}

func (e *exporter) post(traces []message) error {
	c := e.collector
	body := bytes.NewReader(encodeExport(c.resource, traces))
	req, err := http.NewRequestWithContext(e.ctx, http.MethodPost, c.url, body)
	if err != nil {
		return err
	}
	req.Header = c.headers.Clone()
	resp, err := c.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	io.CopyN(io.Discard, resp.Body, 4<<10) // lets the next post reuse the connection
	if resp.StatusCode/100 != 2 {
		return errors.New("the collector answered " + resp.Status)
	}
	return nil
}

func (e *exporter) close() {
	e.mu.Lock()
	e.mu.closed = true
	e.mu.Unlock()
	defer e.cancel()
	defer time.AfterFunc(closeGrace, e.cancel).Stop()
	e.sender.Wait()
}
