package conformance

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// The example's word counts are exact even if the example and the broker are killed.
func TestGlobalCountIsExact(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	b := brokertest.Start(t, settings...)
	example, err := brokertest.Build("oncelog/examples/globalcount", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	text := filepath.Join(strings.TrimSpace(string(root)), "src", testenv.Size("errors", "net"))
	ctx := within(t, 3*time.Minute)
	run := func(ctx context.Context, command string) (string, error) {
		var out bytes.Buffer
		cmd := exec.CommandContext(ctx, example, "-brokers", b.Addr(),
			"-workers", testenv.Size("1", "3"), "-partitions", testenv.Size("2", "6"),
			command, text)
		cmd.Stdout = &out
		cmd.Stderr = &out
		err := cmd.Run()
		return out.String(), err
	}
	for round := range testenv.Size(0, 4) {
		short, cancel := context.WithTimeout(ctx, time.Duration(400+400*round)*time.Millisecond)
		out, err := run(short, "count") // killed at the timeout, unless it finishes first
		cancel()
		t.Logf("round %d: %v\n%s", round, err, out)
		if round%2 == 1 {
			b.Kill()
			b.Restart()
		}
	}
	// Kill the broker while the example keeps running.
	finished := make(chan error, 1)
	var last string
	go func() {
		out, err := run(ctx, "count")
		last = out
		finished <- err
	}()
	var kill <-chan time.Time
	if testenv.Exhaustive() {
		kill = time.After(1500 * time.Millisecond)
	}
	select {
	case err := <-finished:
		finished <- err
	case <-kill:
		b.Kill()
		b.Restart()
	}
	if err := <-finished; err != nil {
		t.Fatalf("count: %v\n%s", err, last)
	}
	if out, err := run(ctx, "verify"); err != nil || !strings.Contains(out, "exactly once") {
		t.Errorf("verify: %v\n%s", err, out)
	}
	if out, err := run(ctx, "top"); err != nil || !strings.Contains(out, "words") {
		t.Errorf("top: %v\n%s", err, out)
	}
}

// The topics start as the version without the library left them: a file is loaded, and one of its
// two chunks is counted.
func TestGlobalCountContinuesAnEarlierVersion(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	if !testenv.Exhaustive() {
		t.Skip("runs only in the exhaustive suite")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b := brokertest.Start(t, settings...)
	ctx := within(t, 3*time.Minute)
	example, err := brokertest.Build("oncelog/examples/globalcount", t.TempDir())
	check(err)
	file := filepath.Join(t.TempDir(), "text")
	check(os.WriteFile(file, []byte("a a b a"), 0o600))
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.AllowAutoTopicCreation(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.UnknownTopicRetries(-1)) // a topic is unknown until its creation has reached the disk
	check(err)
	defer client.Close()
	for _, prefix := range []string{"kept-", "expired-"} {
		for _, r := range [][3]string{
			{"files", file, "2"}, {"chunks", "", "a a"}, {"chunks", "", " b a"},
			{"deltas", "a", "2"}, {"deltas", "", "1"}, {"counts", "a", "2"}, {"counts", "", "1"},
		} {
			record := &kgo.Record{Topic: prefix + r[0], Key: []byte(r[1]), Value: []byte(r[2])}
			check(client.ProduceSync(ctx, record).FirstErr())
		}
	}
	var expired kadm.Offsets
	expired.AddOffset("expired-chunks", 0, 1, -1)
	_, err = kadm.NewClient(client).DeleteRecords(ctx, expired)
	check(err)

	for _, step := range []struct{ prefix, command, want string }{
		{"kept", "top", " 2 words, 1 different"},
		{"kept", "count", "loaded 2 pieces"},
		{"kept", "verify", "4 in all: each counted exactly once"},
		{"expired", "count", "run reset"},
		{"expired", "top", " 2 words, 1 different"},
		{"expired", "reset", ""},
		{"expired", "top", "run count first"},
		{"expired", "count", " 4 words, 2 different"},
	} {
		out, err := exec.CommandContext(ctx, example, "-brokers", b.Addr(),
			"-prefix", step.prefix, step.command, file).CombinedOutput()
		if !strings.Contains(string(out), step.want) {
			t.Fatalf("%+v: %v\n%s", step, err, out)
		}
	}
}
