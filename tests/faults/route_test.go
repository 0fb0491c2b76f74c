package faults

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// expect sends a request as curl would, and returns the response, which must contain want.
func expect(t *testing.T, method, url, body string, status int, want string) string {
	t.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	must(t, err)
	req.Host = "broker.example:9644" // as from outside a container
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	must(t, err)
	if resp.StatusCode != status || !strings.Contains(string(got), want) {
		t.Fatalf("%s %s %s: got %d %s, want %d %s", method, url, body, resp.StatusCode, got,
			status, want)
	}
	return string(got)
}

func TestRouteIsOffByDefault(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t)
	expect(t, "POST", b.URL()+"/faults", `{"cut":true}`, 403, "test.faults.enable=true")
}

func TestRulesIgnoreInProcessRequests(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t, "test.faults.enable=true")
	expect(t, "POST", b.URL()+"/faults", `{"error":"NOT_CONTROLLER"}`, 200, `"id":1`)
	expect(t, "GET", b.URL()+"/readyz", "", 200, "ready")
	expect(t, "GET", b.URL()+"/faults", "", 200, `"hits":0`)
	c := dial(t, b.Addr(), "broker-2") // a single node has no peers
	resp := ask[*kmsg.DescribeClusterResponse](t, c, &kmsg.DescribeClusterRequest{})
	if resp.ErrorCode != kerr.NotController.Code ||
		!strings.Contains(b.Log(), "test.faults.enable is set") {
		t.Errorf("error %d, log:\n%s", resp.ErrorCode, b.Log())
	}
	expect(t, "GET", b.URL()+"/faults/1?wait=1m", "", 200, `"hits":1`)
}

func TestUsersNeedAlter(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t, "test.faults.enable=true", "http.security.protocol=SASL_PLAINTEXT",
		"listener.name.http.sasl.enabled.mechanisms=PLAIN",
		"listener.name.http.plain.sasl.jaas.config=org.apache.kafka.common.security.plain."+
			`PlainLoginModule required user_reader="r" user_tester="t";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS")
	admin := kadm.NewClient(connect(t, b.Addr()))
	for user, op := range map[string]kadm.ACLOperation{
		"User:reader": kadm.OpDescribe, "User:tester": kadm.OpAlter,
	} {
		_, err := admin.CreateACLs(t.Context(), kadm.NewACLs().Clusters().Allow(user).
			Operations(op).ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
	}
	as := func(user string) string {
		return strings.Replace(b.URL(), "//", "//"+user, 1) + "/faults"
	}
	expect(t, "POST", as(""), `{"cut":true}`, 401, "password")
	expect(t, "POST", as("reader:r@"), `{"cut":true}`, 403, "ALTER on the cluster")
	expect(t, "POST", as("tester:t@"), `{"cut":true}`, 200, `"id":1`)
}

func connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr),
		kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestEventsReachTheOtherNodes(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	c := brokertest.StartCluster(t, 3, "test.faults.enable=true",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	p := connect(t, c.Node(1).Addr(), kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"),
		kgo.TransactionTimeout(10*time.Minute))
	admin := kadm.NewClient(p)
	_, err := admin.CreateTopic(t.Context(), 1, 3, nil, "t")
	must(t, err)
	for _, n := range c.Nodes { // these would stop the replication and the markers
		for _, api := range []string{"Fetch", "WriteTxnMarkers", "DescribeCluster"} {
			expect(t, "POST", n.URL()+"/faults", `{"cut":true,"count":-1,"api":"`+api+`"}`, 200, "")
		}
	}
	begin := func() {
		must(t, p.BeginTransaction())
		must(t, p.ProduceSync(t.Context(), kgo.StringRecord("a")).FirstErr())
	}
	state := func(want string) (coordinator int32) {
		t.Helper()
		described, err := admin.DescribeTransactions(t.Context(), "x")
		if err != nil || described["x"].State != want {
			t.Fatalf("got %+v, %v; want %s", described["x"], err, want)
		}
		return described["x"].Coordinator
	}
	event := func(node int32, body string) string {
		t.Helper()
		return expect(t, "POST", c.Node(node).URL()+"/faults", body, 200, "")
	}

	begin()
	for _, n := range c.Nodes {
		var moved struct{ Node int32 }
		from := state("Ongoing")
		result := event(n.ID(), `{"event":"move-coordinator","transactionalId":"x"}`)
		must(t, json.Unmarshal([]byte(result), &moved))
		if to := state("Ongoing"); to == from || to != moved.Node {
			t.Fatalf("the coordinator went from %d to %d: %s", from, to, result)
		}
	}
	must(t, p.EndTransaction(t.Context(), kgo.TryCommit))

	for _, body := range []string{
		`{"event":"time-out-transaction","transactionalId":"x"}`,
		`{"event":"advance-time","by":"1h"}`,
	} {
		p = connect(t, c.Node(1).Addr(), kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
		begin()
		event(state("Ongoing")%3+1, body)
		state("CompleteAbort")
	}
	for _, n := range c.Nodes {
		var list struct{ Now time.Time }
		text := expect(t, "GET", n.URL()+"/faults", "", 200, "")
		must(t, json.Unmarshal([]byte(text), &list))
		if time.Until(list.Now).Round(time.Hour) != time.Hour ||
			strings.Count(text, `"hits":0`) != 3 {
			t.Errorf("node %d: %s", n.ID(), text)
		}
	}
}
