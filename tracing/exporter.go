package tracing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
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
	// retryFor is how long a post is repeated, with a backoff that starts at firstBackoff.
	retryFor     = time.Minute
	firstBackoff = time.Second
	// maxAnswerBytes is how much of a collector's response is read.
	maxAnswerBytes = 64 << 10
)

// An exporter posts traces in the background. Those that arrive during one post share the next.
type exporter struct {
	collector     *collector
	log           *slog.Logger
	warnings      loglimit.Limiter
	sent, dropped prometheus.Counter
	rejected      prometheus.Counter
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
		Help: "Traces of slow requests, by result: sent to the collector, rejected by it, " +
			"or dropped.",
	}, []string{"result"})
	r.MustRegister(traces)
	e := &exporter{
		collector: c, log: log,
		sent: traces.WithLabelValues("sent"), dropped: traces.WithLabelValues("dropped"),
		rejected: traces.WithLabelValues("rejected"),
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
	traces = e.mu.queue
	e.mu.queue = nil
	e.mu.running = len(traces) > 0
	return traces
}

func (e *exporter) run() {
	// An idle connection would keep two goroutines.
	defer e.collector.client.CloseIdleConnections()
	for traces := e.take(); len(traces) > 0; traces = e.take() {
		answer, err := e.deliver(encodeExport(e.collector.resource, traces))
		if err != nil {
			e.dropped.Add(float64(len(traces)))
			e.log.Log(e.ctx, e.warnings.Level("", nil),
				"traces are dropped; check tracing.endpoint and the collector", "error", err)
			continue
		}
		// The collector reports only a count of rejected spans, so traces are counted in
		// proportion.
		spans, reason := partialSuccess(answer)
		all := countSpans(traces)
		rejected := math.Ceil(float64(min(spans, all)) * float64(len(traces)) / float64(all))
		e.rejected.Add(rejected)
		e.sent.Add(float64(len(traces)) - rejected)
		if spans > 0 || reason != "" {
			e.log.Log(e.ctx, e.warnings.Level("partial", nil),
				"the collector rejected spans or sent a warning",
				"rejectedSpans", spans, "reason", fmt.Sprintf("%.200s", reason))
		}
	}
}

// deliver posts body until the collector accepts it or rejects it permanently, and returns the
// response.
func (e *exporter) deliver(body []byte) ([]byte, error) {
	deadline := time.Now().Add(retryFor)
	for backoff := firstBackoff; ; backoff *= 2 {
		answer, pause, err := e.post(body)
		if pause < 0 {
			return answer, err
		}
		pause = max(pause, backoff/2+rand.N(backoff/2))
		if time.Until(deadline) < pause {
			return nil, err
		}
		select {
		case <-time.After(pause):
		case <-e.ctx.Done():
			return nil, err
		}
	}
}

// post makes one attempt. pause is the minimum delay before a retry, or negative if the error is
// not retriable.
func (e *exporter) post(body []byte) (answer []byte, pause time.Duration, err error) {
	c := e.collector
	req, err := http.NewRequestWithContext(e.ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return nil, -1, err
	}
	req.Header = c.headers.Clone()
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	answer, _ = io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if resp.StatusCode/100 == 2 {
		return answer, -1, nil
	}
	pause = -1
	after := resp.Header.Get("Retry-After")
	switch resp.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		seconds, _ := strconv.ParseUint(after, 10, 31)
		date, _ := http.ParseTime(after)
		pause = max(time.Duration(seconds)*time.Second, time.Until(date))
	}
	return nil, pause, errors.New("the collector answered " + resp.Status)
}

func (e *exporter) close() {
	e.mu.Lock()
	e.mu.closed = true
	e.mu.Unlock()
	defer e.cancel()
	defer time.AfterFunc(closeGrace, e.cancel).Stop()
	e.sender.Wait()
}
