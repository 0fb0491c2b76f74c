package conformance

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

// startupError runs the binary and returns its error line. The binary must print exactly one and
// exit with code 1.
func startupError(t *testing.T, args ...string) (line string) {
	t.Helper()
	binary := brokertest.Binary(t) // the first call builds it
	var stderr bytes.Buffer
	cmd := exec.CommandContext(within(t, 20*time.Second), binary, args...)
	cmd.Dir = t.TempDir()
	cmd.Stderr = &stderr
	err := cmd.Run()
	var lines []string
	for l := range strings.Lines(stderr.String()) {
		if strings.HasPrefix(l, "oncelog: ") {
			lines = append(lines, l)
		}
	}
	if cmd.ProcessState.ExitCode() != 1 || len(lines) != 1 {
		t.Fatalf("%v: %v\n%s", args, err, stderr.String())
	}
	return lines[0]
}

// launch starts cmd and returns its log up to the ready line, and the pipe with the rest.
func launch(t *testing.T, cmd *exec.Cmd) (log string, rest io.ReadCloser) {
	t.Helper()
	pipe, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		log += lines.Text() + "\n"
		if strings.Contains(log, "msg=ready") {
			return log, pipe
		}
	}
	t.Fatalf("not ready:\n%s", log)
	return "", nil
}

func setFlags(kv ...string) (args []string) {
	for _, s := range kv {
		args = append(args, "--set", s)
	}
	return args
}

// A broker whose directory or port is in use exits with an error that names it. The first broker is
// unaffected.
func TestSecondBrokerFailsToStart(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t, settings...)
	topic := newTopic(t, b, 1, nil)
	const freePort = "listeners=PLAINTEXT://127.0.0.1:0"
	httpAddr := strings.TrimPrefix(b.URL(), "http://")
	for inUse, args := range map[string][]string{
		b.Dir():  setFlags(freePort, "http.listener=", "log.dirs="+b.Dir()),
		b.Addr(): setFlags("listeners=PLAINTEXT://"+b.Addr(), "http.listener="),
		httpAddr: setFlags(freePort, "http.listener="+httpAddr),
	} {
		if line := startupError(t, args...); !strings.Contains(line, inUse) {
			t.Errorf("the error does not name %s: %s", inUse, line)
		}
	}
	mustProduce(t, within(t, 10*time.Second), newClient(t, b), record(topic, 0, "still there"))
}

// The health command succeeds only while the broker runs.
func TestHealthCommand(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t, settings...)
	out, err := exec.Command(brokertest.Binary(t), "health", b.URL()).CombinedOutput()
	if err != nil || string(out) != "ready\n" {
		t.Errorf("health: %v %s", err, out)
	}
	b.Kill()
	out, err = exec.Command(brokertest.Binary(t), "health", b.URL()).CombinedOutput()
	if err == nil {
		t.Errorf("health of a dead broker: %s", out)
	}
	b.Restart()
}

// The broker starts with Kafka's single-node server.properties. The environment takes precedence.
func TestKafkaPropertiesFile(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	text := `# The role of this server
process.roles=broker,controller
node.id=3
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
log.dirs=` + filepath.Join(dir, "kraft-combined-logs") + `
num.partitions=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
`
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	binary := brokertest.Binary(t)
	cmd := exec.CommandContext(within(t, time.Minute), binary, "--config", file)
	cmd.Env = append(os.Environ(), "KAFKA_HTTP_LISTENER=", "KAFKA_FOO_BAR=x")
	log, pipe := launch(t, cmd)
	cmd.Process.Signal(os.Interrupt)
	rest, _ := io.ReadAll(pipe)
	log += string(rest)
	for _, want := range []string{
		"msg=ready", "node=3", `key=foo.bar`, "num.network.threads", "msg=stopped",
	} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
	if strings.Contains(log, "http=") {
		t.Errorf("an empty http.listener listens:\n%s", log)
	}
}

// A broker often gets two stop signals, for example from its process group and its supervisor.
func TestTwoStopSignalsStopCleanly(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t)
	if err := syscall.Kill(b.PID(), syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	b.Stop()
	if _, err := os.Stat(filepath.Join(b.Dir(), ".kafka_cleanshutdown")); err != nil {
		t.Error(err)
	}
}

// An advertised host that does not resolve causes only a warning.
func TestUnknownAdvertisedName(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t,
		append(settings, "advertised.listeners=PLAINTEXT://no-such-host.invalid:9092")...)
	ctx := within(t, 20*time.Second)
	for !strings.Contains(b.Log(), "no-such-host.invalid") && ctx.Err() == nil {
		pauseFor(ctx, 20*time.Millisecond)
	}
	if !strings.Contains(b.Log(), "level=WARN") {
		t.Errorf("no warning:\n%s", b.Log())
	}
}

func pauseFor(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// Transaction markers do not count as lag.
func TestLagCountsMessages(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t, settings...)
	topic := newTopic(t, b, 1, nil)
	group := uniqueName(t, "group")
	ctx := within(t, 30*time.Second)
	cl := newClient(t, b, kgo.TransactionalID(uniqueName(t, "id")))
	for i := range 10 {
		transact(t, ctx, cl, kgo.TryCommit, func() {
			mustProduce(t, ctx, cl, record(topic, 0, fmt.Sprint(i)), record(topic, 0, "second"))
		})
	}
	member := newClient(t, b, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.FetchMaxWait(100*time.Millisecond))
	var last []*kgo.Record
	for n := 0; n < 20; n += len(last) {
		last = member.PollRecords(ctx, 20-n).Records()
		if ctx.Err() != nil {
			t.Fatal(ctx.Err())
		}
		if n == 0 && len(last) > 0 {
			commit(t, ctx, member, last[0])
			wantLag(t, b, group, 19)
		}
	}
	commit(t, ctx, member, last[len(last)-1])
	wantLag(t, b, group, 0)
}

func commit(t *testing.T, ctx context.Context, cl *kgo.Client, r *kgo.Record) {
	t.Helper()
	if err := cl.CommitRecords(ctx, r); err != nil {
		t.Fatal(err)
	}
}

func wantLag(t *testing.T, b *brokertest.Broker, group string, want int) {
	t.Helper()
	resp, err := http.Get(b.URL() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for line := range strings.Lines(string(body)) {
		if strings.HasPrefix(line, "oncelog_consumer_group_lag_messages{") &&
			strings.Contains(line, group) {
			lines = append(lines, line)
		}
	}
	if len(lines) != 1 || !strings.HasSuffix(lines[0], fmt.Sprintf(" %d\n", want)) {
		t.Errorf("lag is %q, want %d", lines, want)
	}
}

// v0.5.0 has read a time without a zone as local in some commands, and as UTC in others.
func TestTimeWithoutAZoneIsRefusedOutsideUTC(t *testing.T) {
	// This is a zone file of version 1 (RFC 8536) whose only offset is nine hours.
	tzif := "TZif" + strings.Repeat("\x00", 32) + "\x00\x00\x00\x01\x00\x00\x00\x04" +
		"\x00\x00\x7e\x90\x00\x00JST\x00"
	dir := t.TempDir()
	zone := filepath.Join(dir, "zone")
	if err := os.WriteFile(zone, []byte(tzif), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(line string) string {
		cmd := exec.Command(brokertest.Binary(t), strings.Fields(line)...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "TZ="+zone)
		out, _ := cmd.CombinedOutput() // Each command fails, because the bucket is empty.
		return string(out)
	}
	verify := "backup verify file:" + dir + " --at"
	for _, line := range []string{
		verify, "consume t --from", "topic trim t --before", "groups move g --to",
	} {
		const want = "write 2027-01-01T09:45:00Z for UTC, or 2027-01-01T09:45:00+09:00 for local"
		if out := run(line + " 2027-01-01T09:45"); !strings.Contains(out, want) {
			t.Errorf("%s: %s", line, out)
		}
	}
	// Go cannot load a zone in the form of POSIX, and would take it for UTC.
	file := zone
	zone = "JST-9"
	if out := run(verify + " 2027-01-01T09:45"); !strings.Contains(out, "the time has no zone") {
		t.Errorf("with TZ=%s: %s", zone, out)
	}
	zone = file
	const understood = "--at is 2027-01-01T09:45:00Z (2027-01-01 18:45:00 JST).\n"
	if out := run(verify + " 2027-01-01T09:45Z"); !strings.HasPrefix(out, understood) {
		t.Error(out)
	}
}
