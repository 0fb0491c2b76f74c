package operations

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// timeout ends a command or a wait that hangs. With the race detector, one restart of a node can
// take ten seconds, and a command may restart each node twice.
var timeout = map[bool]time.Duration{false: time.Minute, true: 4 * time.Minute}[testenv.Race]

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "64") // turns is the limit
	flag.Parse()
	os.Exit(brokertest.Main(m.Run))
}

// turns admits a test for each processor. With more, busy nodes would suspect each other.
var turns = make(chan struct{}, runtime.GOMAXPROCS(0))

// takeTurn makes the test parallel, and blocks until it has a turn.
func takeTurn(t *testing.T) {
	t.Parallel()
	turns <- struct{}{}
	t.Cleanup(func() { <-turns })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	must(t, err)
	return string(data)
}

// An operator runs commands, each with the same further arguments.
type operator struct {
	t     *testing.T
	args  []string
	lines []string // what produce has written
}

func connect(t *testing.T, addrs ...string) *operator {
	return &operator{t: t, args: []string{"--bootstrap-server", strings.Join(addrs, ",")}}
}

// on returns an operator who passes a node's server.properties.
func on(t *testing.T, n *brokertest.Node) *operator {
	file := filepath.Join(filepath.Dir(n.Dir()), "server.properties")
	return &operator{t: t, args: []string{"--config", file}}
}

// try is [brokertest.Command.Try] with the operator's arguments.
func (o *operator) try(line, input string, code int, patterns ...string) (string, error) {
	return brokertest.Command{
		Line: line, Args: o.args, Input: input, Dir: o.t.TempDir(), Timeout: timeout,
	}.Try(o.t, code, patterns...)
}

func (o *operator) run(line string, code int, patterns ...string) string {
	o.t.Helper()
	out, err := o.try(line, "", code, patterns...)
	must(o.t, err)
	return out
}

// await repeats a command until it has the exit code and output.
func (o *operator) await(line string, code int, patterns ...string) (out string) {
	o.t.Helper()
	testenv.Eventually(o.t, timeout, func() (err error) {
		out, err = o.try(line, "", code, patterns...)
		return err
	})
	return out
}

func (o *operator) awaitHealthy() {
	o.t.Helper()
	o.await("cluster", 0, "is healthy: 3 nodes")
}

// produce writes 30 new records, spread over the partitions of the topic orders.
func (o *operator) produce() {
	o.t.Helper()
	var input strings.Builder
	for range 30 {
		line := fmt.Sprint("record-", len(o.lines))
		o.lines = append(o.lines, line)
		fmt.Fprintf(&input, "%s\t%[1]s\n", line)
	}
	_, err := o.try("kafka-console-producer --topic orders --reader-property parse.key=true",
		input.String(), 0)
	must(o.t, err)
}

// wantAll checks that the topic has each of the produced records once.
func (o *operator) wantAll() {
	o.t.Helper()
	out := o.run(fmt.Sprint("kafka-console-consumer --topic orders --from-beginning ",
		"--timeout-ms 20000 --max-messages ", len(o.lines)), 0)
	got := regexp.MustCompile(`record-\d+`).FindAllString(out, -1)
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(o.lines))) {
		o.t.Fatalf("want %d records, got\n%s", len(o.lines), out)
	}
}

const createOrders = "kafka-topics --create --topic orders --partitions 3"

var settings = []string{
	"default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.num.partitions=3",
	"transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0",
}

// startCluster returns a healthy cluster whose topic orders has records.
func startCluster(t *testing.T, extra ...string) (*brokertest.Cluster, *operator) {
	c := brokertest.StartCluster(t, 3, slices.Concat(settings, extra)...)
	o := connect(t, c.Addrs()...)
	o.awaitHealthy()
	o.run(createOrders, 0)
	o.produce()
	return c, o
}

func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return string(body)
}
