package console

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func lockedConsole(log io.Writer) *Console {
	return New(Options{
		Address: "127.0.0.1:0", Request: new(fakeBroker).request,
		Gatherer: prometheus.NewRegistry(), Logger: slog.New(slog.NewTextHandler(log, nil)),
		FailureDelay: time.Second,
		Authenticate: func(ctx context.Context, _, password string) (bool, error) {
			if password == "stuck" {
				<-ctx.Done()
			}
			return password == "right", ctx.Err()
		},
	})
}

func expectStatus(
	t *testing.T, ctx context.Context, c *Console, source, path, password string, want int,
) string {
	t.Helper()
	r := httptest.NewRequestWithContext(ctx, "GET", path, nil)
	w := httptest.NewRecorder()
	r.RemoteAddr = source + ":1"
	if password != "" {
		r.SetBasicAuth("alice", password)
	}
	c.server.Handler.ServeHTTP(w, r)
	if w.Code != want || (want == 401) != (w.Header().Get("WWW-Authenticate") != "") {
		t.Errorf("%s with %q: status %d, %v, want %d", path, password, w.Code, w.Header(), want)
	}
	return w.Body.String()
}

func TestOnlyProbesAreOpen(t *testing.T) {
	c := lockedConsole(io.Discard)
	for path, want := range map[string]int{
		"/healthz": 200, "/readyz": 200, "/v1/status/ready": 200, "/": 401, "/metrics": 401,
		"/unknown": 401, "/healthz/../metrics": 401, "/v1%2Fstatus/ready": 401,
	} {
		expectStatus(t, t.Context(), c, "a", path, "", want)
	}
}

// FuzzBeforeLogin sends any request to a port that accepts no password. It gets either a refusal or
// exactly what a probe gets.
func FuzzBeforeLogin(f *testing.F) {
	for _, start := range []string{
		"GET /metrics", "HEAD /readyz", "POST /healthz", "GET /healthz/..%2Fmetrics", "OPTIONS *",
		"GET http://h/healthz?/metrics", "CONNECT /v1/status/ready",
	} {
		for _, header := range []string{"Authorization: Basic YTpi", "Content-Length: 1"} {
			f.Add(start + " HTTP/1.1\r\nHost: h\r\n" + header + "\r\n\r\n")
		}
	}
	c := New(Options{
		Request: new(fakeBroker).request, Gatherer: prometheus.NewRegistry(),
		Logger:       slog.New(slog.DiscardHandler),
		Authenticate: func(context.Context, string, string) (bool, error) { return false, nil },
	})
	serve := func(r *http.Request) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		c.server.Handler.ServeHTTP(w, r)
		return w
	}
	public := map[string]bool{}
	for _, path := range []string{"/healthz", "/readyz", "/v1/status/ready"} {
		public[serve(httptest.NewRequest("GET", path, nil)).Body.String()] = true
	}
	f.Fuzz(func(t *testing.T, input string) {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(input)))
		if err != nil {
			return
		}
		if w := serve(r); w.Code/100 != 4 && !public[w.Body.String()] {
			t.Fatalf("status %d: %s", w.Code, w.Body)
		}
	})
}

func TestFailedLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := lockedConsole(&log)
		ctx := t.Context()
		start := time.Now()
		hungUp, cancel := context.WithCancel(ctx)
		cancel()
		var wg sync.WaitGroup
		for range maxLoginsPerSource {
			wg.Go(func() { expectStatus(t, hungUp, c, "a", "/", "guess", 401) })
		}
		synctest.Wait()
		expectStatus(t, ctx, c, "a", "/", "right", 429)
		expectStatus(t, ctx, c, "a", "/healthz", "", 200)
		expectStatus(t, ctx, c, "b", "/", "right", 200)
		others := time.Since(start)
		wg.Wait()
		if others != 0 || time.Since(start) != time.Second {
			t.Errorf("failures took %v and the others %v", time.Since(start), others)
		}
		expectStatus(t, ctx, c, "b", "/", "stuck", 503)
		time.Sleep(time.Minute)
		expectStatus(t, ctx, c, "a", "/", "guess", 401)
		if text := log.String(); strings.Count(text, "source=a") != 2 ||
			strings.Count(text, "source=b") != 1 || strings.Contains(text, "guess") {
			t.Errorf("log:\n%s", text)
		}
		metrics := expectStatus(t, ctx, c, "a", "/metrics", "right", 200)
		if !strings.Contains(metrics, fmt.Sprintln("failed_logins_total", maxLoginsPerSource+3)) {
			t.Errorf("metrics:\n%s", metrics)
		}
	})
}

func TestLoggedSourcesAreBounded(t *testing.T) {
	for format, want := range map[string]int{
		"192.0.2.%d": 100, "[2001:db8:%d::1]": 100, "[2001:db8::%d]": 1,
	} {
		var log bytes.Buffer
		synctest.Test(t, func(t *testing.T) {
			c := lockedConsole(&log)
			var wg sync.WaitGroup
			for i := range 110 {
				source := fmt.Sprintf(format, i)
				wg.Go(func() { expectStatus(t, t.Context(), c, source, "/", "guess", 401) })
				time.Sleep(time.Second / 10)
			}
			wg.Wait()
		})
		if n := strings.Count(log.String(), "login failed"); n != want {
			t.Errorf("%s: %d lines, want %d", format, n, want)
		}
	}
}

func TestSilentPeersLoseTheirPlace(t *testing.T) {
	c := lockedConsole(io.Discard)
	c.server.ConnState = newConnections(1).track
	c.server.ReadTimeout = 0
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(t.Context())
	var conns [2]net.Conn
	for i := range conns {
		var err error
		conns[i], err = net.Dial("tcp", c.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conns[i].Close()
		conns[i].SetDeadline(time.Now().Add(time.Minute))
	}
	if _, err := io.ReadAll(conns[0]); err != nil {
		t.Errorf("the silent connection is not closed: %v", err)
	}
	io.WriteString(conns[1], "GET /readyz HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n")
	if answer, err := io.ReadAll(conns[1]); err != nil ||
		!bytes.Contains(answer, []byte("200 OK")) {
		t.Errorf("a probe whose body never comes: %q, %v", answer, err)
	}
}

func TestNewcomersEvictTheLargerGroup(t *testing.T) {
	c := newConnections(2)
	a := new(net.TCPConn)
	b := new(net.TCPConn)
	d := new(net.TCPConn)
	for i, step := range []struct {
		conn    net.Conn
		state   http.ConnState
		evicted net.Conn
	}{
		{a, http.StateNew, nil}, {a, http.StateActive, nil}, {b, http.StateNew, nil},
		{d, http.StateNew, b}, {b, http.StateActive, nil}, {d, http.StateActive, nil},
		{b, http.StateNew, a}, {a, http.StateIdle, nil}, {b, http.StateClosed, nil},
		{d, http.StateIdle, nil}, {a, http.StateNew, nil}, {b, http.StateNew, d},
	} {
		if c.update(step.conn, step.state) != step.evicted {
			t.Fatalf("step %d evicts the wrong connection", i)
		}
	}
}
