package tracing

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/encoding/protowire"

	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/network"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTracer(env map[string]string, log io.Writer, set ...string) (*Tracer, error) {
	cfg, _, err := config.Load(config.LoadOptions{File: os.DevNull, Set: set})
	if err != nil {
		return nil, err
	}
	return New(Options{
		Config: cfg, Getenv: func(name string) string { return env[name] },
		Logger: slog.New(slog.NewTextHandler(log, nil)), Registerer: prometheus.NewRegistry(),
		TopicName: func(id [16]byte) string { return fmt.Sprint("topic-", id[0]) },
	})
}

// A rig is one connection to a service whose handler follows a script, and a collector in memory.
type rig struct {
	*Tracer
	t        *testing.T
	client   net.Conn
	listener *testenv.Listener
	script   chan func(*network.Request) network.Pending
	hang     bool             // the collector never answers
	answers  []*http.Response // to the next posts, which then record nothing

	mu    sync.Mutex
	spans []string
}

func run(t *testing.T, test func(*testing.T, *rig), set ...string) {
	synctest.Test(t, func(t *testing.T) {
		tracer, err := newTracer(nil, io.Discard,
			append(set, "tracing.endpoint=http://127.0.0.1:1")...)
		must(t, err)
		client, server := net.Pipe()
		r := &rig{
			Tracer: tracer, t: t, client: client, listener: testenv.NewListener(""),
			script: make(chan func(*network.Request) network.Pending, 1),
		}
		tracer.exporter.collector.client.Transport = r
		r.listener.Offer(server)
		s := network.New(network.Options{Handler: r, MaxRequestBytes: 1 << 20})
		s.Serve([]*network.Listener{{Name: "TEST", Sockets: []net.Listener{r.listener}}})
		go io.Copy(io.Discard, client)
		defer func() {
			s.Drain(t.Context())
			s.Close(t.Context())
			tracer.Close()
		}()
		test(t, r)
	})
}

func (*rig) Route(*network.Session, int16, int16) (_ network.Route, _ error) { return }
func (*rig) InternalError(*network.Request) kmsg.Response                    { return nil }

func (r *rig) Handle(req *network.Request) network.Pending { return (<-r.script)(req) }

func (r *rig) Completed(req *network.Request) { r.Tracer.Completed(req, time.Since(req.Received)) }

// send sends a request whose handler and wait take the given times. resp may be nil.
func (r *rig) send(req kmsg.Request, handler, wait time.Duration, resp kmsg.Response) {
	if resp == nil {
		resp = req.ResponseKind()
	}
	r.script <- func(*network.Request) network.Pending {
		time.Sleep(handler)
		if wait == 0 {
			return network.Respond(resp)
		}
		return network.Await(func(context.Context) kmsg.Response {
			time.Sleep(wait)
			return resp
		})
	}
	_, err := r.client.Write(
		kmsg.NewRequestFormatter(kmsg.FormatterClientID("app\xff")).AppendRequest(nil, req, 7))
	must(r.t, err)
}

// fields returns the contents of the fields that a path of numbers leads to.
func fields(b []byte, path ...protowire.Number) (found [][]byte) {
	if len(path) == 0 {
		return [][]byte{b}
	}
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		value := b[n:][:protowire.ConsumeFieldValue(number, kind, b[n:])]
		b = b[n+len(value):]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == path[0] {
			found = append(found, fields(value, path[1:]...)...)
		}
	}
	return found
}

// RoundTrip records each span as its name, duration and text attributes.
func (r *rig) RoundTrip(req *http.Request) (*http.Response, error) {
	if r.hang {
		<-req.Context().Done()
		return nil, req.Context().Err()
	}
	body, _ := io.ReadAll(req.Body)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.answers) > 0 {
		defer func() { r.answers = r.answers[1:] }()
		return r.answers[0], nil
	}
	for _, span := range fields(body, 1, 2, 2) {
		at := func(n protowire.Number) uint64 {
			return binary.LittleEndian.Uint64(fields(span, n)[0])
		}
		line := fmt.Sprintf("%s %v", fields(span, 5)[0], time.Duration(at(8)-at(7)))
		for _, a := range fields(span, 9) {
			line += fmt.Sprintf("; %s=%s", fields(a, 1)[0],
				slices.Concat(fields(a, 2, 1), fields(a, 2, 5, 1, 1)))
		}
		r.spans = append(r.spans, line)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// settle lets all requests end, and returns the spans without and with their attributes.
func (r *rig) settle() (names, all string) {
	time.Sleep(time.Hour)
	r.mu.Lock()
	defer r.mu.Unlock()
	var short []string
	for _, span := range r.spans {
		short = append(short, strings.Split(span, ";")[0])
	}
	all = strings.Join(r.spans, "\n")
	r.spans = nil
	return strings.Join(short, ", "), all
}

func count(c prometheus.Counter) int {
	var m dto.Metric
	c.Write(&m)
	return int(m.GetCounter().GetValue())
}

const second = time.Second

func TestOnlyUnintendedTimeIsSlow(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		want := func(spans string) {
			t.Helper()
			if got, _ := r.settle(); got != spans {
				t.Errorf("got %q, want %q", got, spans)
			}
		}
		poll := &kmsg.FetchRequest{MaxWaitMillis: 5000}
		other := new(kmsg.MetadataRequest)
		r.send(other, 499*time.Millisecond, 0, nil)
		r.send(poll, 0, 5*second, nil)
		r.send(other, 0, 0, nil) // queued behind the long poll
		r.send(new(kmsg.JoinGroupRequest), 0, time.Minute, nil)
		r.send(new(kmsg.SyncGroupRequest), 0, time.Minute, nil)
		r.send(&kmsg.ShareFetchRequest{MaxWaitMillis: 5000}, 0, 5*second, nil)
		want("")
		r.send(poll, 0, 6*second, nil)
		want("Fetch 6s, wait 6s")
		r.send(poll, second, second, nil)
		want("Fetch 2s, handler 1s, wait 1s")
		r.send(new(kmsg.ProduceRequest), 0, 3*second, nil)
		r.send(other, second, 0, nil)
		want("Produce 3s, wait 3s, Metadata 3s, handler 1s, queue 2s")

		r.script <- func(req *network.Request) network.Pending {
			req.Mute(time.Minute)
			return network.Pending{}
		}
		r.client.Write(new(kmsg.RequestFormatter).AppendRequest(nil, other, 1))
		r.send(other, 0, 0, nil)
		want("")
		if n := count(r.slow.WithLabelValues("Fetch")); n != 2 {
			t.Errorf("%d slow fetches are counted", n)
		}
	})
}

func TestSpanNamesWhatTheRequestIsAbout(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.send(&kmsg.TxnOffsetCommitRequest{
			Group: "billing", TransactionalID: "billing-1",
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders"}},
		}, second, 0, &kmsg.TxnOffsetCommitResponse{Topics: []kmsg.TxnOffsetCommitResponseTopic{{
			Topic: "orders",
			Partitions: []kmsg.TxnOffsetCommitResponseTopicPartition{
				{}, {ErrorCode: kerr.InvalidProducerEpoch.Code},
			},
		}}})
		r.send(&kmsg.ProduceRequest{Version: 13, Topics: []kmsg.ProduceRequestTopic{
			{TopicID: [16]byte{1}}, {TopicID: [16]byte{2}},
		}}, second, 0, nil)
		_, got := r.settle()
		for _, want := range []string{
			"messaging.system=[kafka]", "messaging.client.id=[app\uFFFD]",
			"messaging.consumer.group.name=[billing]", "oncelog.transactional.id=[billing-1]",
			"messaging.destination.name=[orders]", "user.name=[User:ANONYMOUS]",
			"error.type=[INVALID_PRODUCER_EPOCH]", "oncelog.topics=[topic-1 topic-2]",
		} {
			if strings.Count(got, want) == 0 {
				t.Errorf("no %s in\n%s", want, got)
			}
		}
	})
}

func TestSamplingHasARateAndACap(t *testing.T) {
	for setting, want := range map[string][2]int{
		"tracing.max.per.second=3": {6, 6}, "tracing.sample.rate=0": {0, 0},
		"tracing.sample.rate=0.5": {50, 150},
	} {
		run(t, func(t *testing.T, r *rig) {
			for range 200 {
				r.send(new(kmsg.MetadataRequest), 10*time.Millisecond, 0, nil)
			}
			r.settle()
			if n := count(r.exporter.sent); n < want[0] || n > want[1] {
				t.Errorf("%s: %d traces", setting, n)
			}
		}, "slow.request.ms=1", "tracing.max.per.second=1000", setting)
	}
}

func TestDeadCollectorDelaysNothingAndBoundsTheQueue(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hang = true
		began := time.Now()
		for range 1 + maxQueued + 10 {
			r.send(new(kmsg.MetadataRequest), 0, 0, nil)
			synctest.Wait()
		}
		if n := count(r.exporter.dropped); n != 10 || time.Since(began) > 0 {
			t.Errorf("%d dropped after %v", n, time.Since(began))
		}
		r.Close()
		if n := count(r.exporter.dropped); n != maxQueued+11 || time.Since(began) > closeGrace {
			t.Errorf("%d dropped after %v", n, time.Since(began))
		}
	}, "slow.request.ms=0", "tracing.max.per.second=1000")
}

func TestCollectorDecidesWhatIsSentAgain(t *testing.T) {
	answer := func(status int, after string, body message) *http.Response {
		return &http.Response{
			StatusCode: status, Header: http.Header{"Retry-After": {after}},
			Body: io.NopCloser(bytes.NewReader(body)),
		}
	}
	for want, answers := range map[string][]*http.Response{
		"sent 1 after 7s":     {answer(429, "7", nil)},
		"sent 1 after 30s":    {answer(503, "Sat, 01 Jan 2000 00:00:30 GMT", nil)},
		"dropped 1 after 0s":  {answer(400, "", nil)},
		"dropped 1 after 40s": {answer(503, "40", nil), answer(503, "40", nil)},
		"rejected 1 after 0s": {answer(200, "", message{}.bytes(1, message{}.number(1, 1)))},
		"sent 1 after 0s":     {answer(200, "", message{}.bytes(1, message{}.text(2, "a hint")))},
	} {
		run(t, func(t *testing.T, r *rig) {
			r.answers = answers
			began := time.Now()
			e := r.exporter
			r.send(new(kmsg.MetadataRequest), 0, 0, nil)
			synctest.Wait()
			e.sender.Wait()
			got := ""
			for name, c := range map[string]prometheus.Counter{
				"sent": e.sent, "dropped": e.dropped, "rejected": e.rejected,
			} {
				if count(c) > 0 {
					got += fmt.Sprint(name, " ", count(c), " after ", time.Since(began))
				}
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}, "slow.request.ms=0")
	}
}

func TestFastRequestAllocatesNothing(t *testing.T) {
	tracer, err := newTracer(nil, io.Discard, "tracing.endpoint=http://127.0.0.1:1")
	must(t, err)
	r := new(network.Request)
	if n := testing.AllocsPerRun(10, func() { tracer.Completed(r, time.Millisecond) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestEnvironmentAppliesOnceTracingIsOn(t *testing.T) {
	const p = envPrefix
	for _, c := range []struct{ endpoint, env, want string }{
		{"", p + "ENDPOINT=http://a " + p + "TIMEOUT=x", "off"},
		{"http://a:4318", p + "ENDPOINT=http://b", "http://a:4318/v1/traces "},
		{"https://a/x/v1/traces", "", "https://a/x/v1/traces "},
		{"env", p + "ENDPOINT=http://b/x/", "http://b/x/v1/traces "},
		{"env", p + "ENDPOINT=http://b " + p + "TRACES_ENDPOINT=http://c/t", "http://c/t "},
		{"http://a", p + "HEADERS=a=1,authorization=Basic%20x==", `Authorization:\[Basic x==\]`},
		{"http://a", "OTEL_SERVICE_NAME=bus OTEL_RESOURCE_ATTRIBUTES=service.name=no", "bus"},
		{"env", "", `off.*needs a URL`},
		{"env", p + "ENDPOINT=http://b " + p + "PROTOCOL=grpc", "off.*HTTP port"},
		{"http://a", p + "HEADERS=hunter2,a=1", `A:\[1\].*name=value`},
		{"http://a", p + "HEADERS=a=hunter2%0A", "traces.*invalid name or value"},
		{"http://a", p + "TIMEOUT=10s", "traces.*milliseconds"},
		{"http://a", p + "CERTIFICATE=" + os.DevNull, "off.*no PEM certificate"},
		{"http://a", "OTEL_SDK_DISABLED=TRUE", "off"},
		{"http://a", "OTEL_SDK_DISABLED=maybe", "traces"},
		{"http://a", "OTEL_TRACES_EXPORTER=none", "off"},
		{"a:4318", "", "Expected a URL"},
	} {
		env := map[string]string{}
		for _, variable := range strings.Fields(c.env) {
			name, value, _ := strings.Cut(variable, "=")
			env[name] = value
		}
		got := "off"
		var log strings.Builder
		if tracer, err := newTracer(env, &log, "tracing.endpoint="+c.endpoint); err != nil {
			got = err.Error()
		} else if e := tracer.exporter; e != nil {
			to := e.collector
			got = fmt.Sprintf("%s %v %s", to.url, to.headers, to.resource)
		}
		got += log.String()
		if !regexp.MustCompile("(?s)"+c.want).MatchString(got) || strings.Contains(got, "hunter2") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
