package console

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// pageOptions returns options whose cluster fails with an error that names its user.
func pageOptions() Options {
	return Options{
		Request: new(fakeBroker).request, Gatherer: prometheus.NewRegistry(),
		As: func(principal string, source netip.Addr) survey.Cluster {
			return survey.ClusterFunc(
				func(context.Context, int32, kmsg.Request) (kmsg.Response, error) {
					return nil, survey.CodeError(kerr.InvalidRequest.Code,
						new(principal+" at "+source.String()))
				})
		},
	}
}

func visit(c *Console, peer, url string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", url, nil)
	w := httptest.NewRecorder()
	r.RemoteAddr = peer + ":1"
	r.Header.Set("Accept", "text/html")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	c.server.Handler.ServeHTTP(w, r)
	return w
}

func TestWithoutALoginOnlyLocalRequestsGetPages(t *testing.T) {
	c := New(pageOptions())
	for _, row := range [][]string{
		{"User:ANONYMOUS at 127.0.0.1", "127.0.0.1", "localhost:9644"},
		{"User:ANONYMOUS at 127.0.0.1", "[::ffff:127.0.0.1]", "App.Localhost."},
		{"User:ANONYMOUS at ::1", "[::1]", "[::1]"},
		{"User:ANONYMOUS at", "127.0.0.1", "127.0.0.1:1", "Authorization", "Basic cm9vdDp4"},
		{"comes from 192.0.2.1", "192.0.2.1", "localhost"},
		{"addressed to other.example", "127.0.0.1", "other.example:9644"},
		{"addressed to localhost.example", "127.0.0.1", "localhost.example"},
		{"addressed to 127.0.0.1.example", "127.0.0.1", "127.0.0.1.example"},
		{"by a proxy", "127.0.0.1", "localhost", "X-Forwarded-For", "127.0.0.1"},
		{"by a proxy", "127.0.0.1", "localhost", "forwarded", ""},
		{"by a proxy", "127.0.0.1", "localhost", "X-Real-IP", "192.0.2.1"},
	} {
		get := func(path string) *httptest.ResponseRecorder {
			return visit(c, row[1], "http://"+row[2]+path, row[3:]...)
		}
		local := strings.HasPrefix(row[0], "User:")
		page := get("/ui/")
		front := get("/")
		if !strings.Contains(page.Body.String(), row[0]) || local == (page.Code == 403) ||
			local == strings.Contains(page.Body.String(), "KAFKA_HTTP_SECURITY_PROTOCOL") ||
			local == (page.Header().Get("Oncelog-Token") == "") {
			t.Errorf("%q: status %d: %s", row, page.Code, page.Body)
		}
		if front.Code != 200 || local == (front.Header().Get("Refresh") == "") ||
			get("/metrics").Code != 200 || get("/ui/assets/console.css").Code != 200 {
			t.Errorf("%q: the other routes depend on it", row)
		}
	}
}

func TestPagesActAsTheUserWhoLoggedIn(t *testing.T) {
	o := pageOptions()
	o.Authenticate = func(_ context.Context, _, password string) (bool, error) {
		return password == "x", nil
	}
	o.Identify = func(user string, _ *tls.ConnectionState) string { return "User:" + user }
	c := New(o)
	w := visit(c, "192.0.2.1", "/ui/", "Authorization", "Basic cm9vdDp4") // root:x
	if !strings.Contains(w.Body.String(), "User:root at 192.0.2.1") {
		t.Error(w.Code, w.Body)
	}
	if w := visit(c, "127.0.0.1", "http://localhost/ui/"); w.Code != 401 {
		t.Error("a local request without the password has status", w.Code)
	}
}

func TestOnlyPagesNeedTheLoginOfAKafkaListener(t *testing.T) {
	o := pageOptions()
	o.PagesOnly = true
	nobody := New(o)
	o.Authenticate = func(_ context.Context, _, password string) (bool, error) {
		return password == "x", nil
	}
	o.Identify = func(user string, _ *tls.ConnectionState) string { return "User:" + user }
	c := New(o)
	const (
		right = "Basic cm9vdDp4"
		wrong = "Basic cm9vdDp5"
	)
	for _, row := range []struct {
		c                      *Console
		peer, path, credential string
		status                 int
		text                   string
	}{
		{c, "127.0.0.1", "/ui/", right, 400, "User:root at 127.0.0.1"},
		{c, "127.0.0.1", "/ui/", wrong, 401, ""},
		{c, "127.0.0.1", "/%75i/", "", 401, ""},
		{c, "127.0.0.1", "/debug/pprof/heap", wrong, 401, ""},
		{c, "192.0.2.1", "/ui/", right, 403, "not a loopback address"},
		{c, "192.0.2.1", "/debug/pprof/heap", wrong, 403, "need a login"},
		{c, "192.0.2.1", "/metrics", "", 200, ""},
		{nobody, "127.0.0.1", "/ui/", right, 403, "ask for a certificate"},
	} {
		w := visit(row.c, row.peer, "http://localhost"+row.path, "Authorization", row.credential)
		if w.Code != row.status || !strings.Contains(w.Body.String(), row.text) {
			t.Errorf("%+v: status %d: %.300s", row, w.Code, w.Body)
		}
	}
}

func TestLoopbackPortRefusesForeignNames(t *testing.T) {
	o := pageOptions()
	o.Address = "127.0.0.1:0"
	o.Faults = http.NotFoundHandler()
	c := New(o)
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(t.Context())
	for url, want := range map[string]int{
		"site.example:1/": 403, "site.example/metrics": 403, "site.example/faults": 404,
		"site.example/healthz": 200, "localhost/metrics": 200, "[::1]:1/": 200,
		"192.0.2.1/metrics": 200,
	} {
		if w := visit(c, "127.0.0.1", "http://"+url); w.Code != want {
			t.Errorf("%s: status %d, want %d", url, w.Code, want)
		}
	}
}

func TestStopDoesNotWaitForABrowsersSpareConnection(t *testing.T) {
	o := pageOptions()
	o.Address = "127.0.0.1:0"
	c := New(o)
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	spare, err := net.Dial("tcp", c.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer spare.Close()
	resp, err := http.Get(c.URL() + "/healthz") // accepted after the spare one
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 4500*time.Millisecond)
	defer cancel()
	if err := c.Stop(ctx); err != nil {
		t.Error(err)
	}
}
