//go:build postgres

package postgres

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// A site is a database and the brokers that its outbox is relayed to.
type site struct {
	*server
	brokers []string
	prefix  string // of the topics, because an external broker outlives the test
}

func newSite(t *testing.T, settings ...string) *site {
	t.Parallel()
	s := &site{server: startServer(t), brokers: []string{brokertest.Start(t, settings...).Addr()}}
	s.prefix = "t" + s.port + "."
	return s
}

// oncelog returns a command whose variables name the database and the brokers.
func (s *site) oncelog(args ...string) *exec.Cmd {
	cmd := exec.Command(brokertest.Binary(s.t), args...)
	cmd.Env = []string{
		"PGHOST=127.0.0.1", "PGPORT=" + s.port, "PGUSER=postgres", "PGDATABASE=postgres",
		"HOME=" + s.dir, "ONCELOG_BOOTSTRAP_SERVER=" + strings.Join(s.brokers, ","),
	}
	return cmd
}

// run returns the output of "oncelog outbox", which must exit with the code.
func (s *site) run(code int, args ...string) string {
	s.t.Helper()
	r := s.launch(args...)
	testenv.WaitFor(s.t, patience, "the command's end", r.exited)
	if got := r.ProcessState.ExitCode(); got != code {
		s.t.Fatalf("%v: exit code %d, want %d:\n%s", args, got, code, &r.log)
	}
	return r.log.String()
}

func (s *site) createOutbox(args ...string) {
	s.exec("SET LOCAL synchronous_commit = on;" + s.run(0, append(args, "--print-table")...))
}

func (s *site) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.brokers...))...)
	must(s.t, err)
	s.t.Cleanup(client.Close)
	return client
}

// createTopic returns the name with its prefix.
func (s *site) createTopic(name string, partitions int32, settings ...string) string {
	configs := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs[key] = &value
	}
	_, err := kadm.NewClient(s.client()).CreateTopic(s.t.Context(), partitions, -1, configs,
		s.prefix+name)
	must(s.t, err)
	return s.prefix + name
}

// read returns the first n committed records of a topic.
func (s *site) read(topic string, n int) (records []*kgo.Record) {
	s.t.Helper()
	client := s.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for len(records) < n {
		fetches := client.PollFetches(ctx)
		must(s.t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

// insert adds rows with the key "k".
func (s *site) insert(topic string, values ...string) {
	s.t.Helper()
	s.exec(`INSERT INTO outbox (topic, key, value) SELECT $1, 'k', unnest($2::text[])`,
		topic, values)
}

// expect checks all values of a topic with one partition. It appends a last one, by which it knows
// that no more will come.
func (s *site) expect(topic, values string) {
	s.t.Helper()
	s.insert(topic, "end")
	var got []string
	for _, r := range s.read(topic, len(strings.Fields(values))+1) {
		got = append(got, string(r.Value))
	}
	if strings.Join(got, " ") != values+" end" {
		s.t.Errorf("the values are %.20q, want %s end", got, values)
	}
}

func (s *site) awaitRows(n int) {
	s.t.Helper()
	testenv.WaitFor(s.t, patience, "the number of rows",
		func() bool { return s.number(`SELECT count(*) FROM outbox`) == n })
}

// A process is killed at the end of its test.
type process struct {
	*exec.Cmd
	t    testing.TB
	log  testenv.LogBuffer
	done chan struct{}
	kill func()
}

func start(t testing.TB, cmd *exec.Cmd) *process {
	p := &process{Cmd: cmd, t: t, done: make(chan struct{})}
	cmd.Stdout = &p.log
	cmd.Stderr = &p.log
	must(t, cmd.Start())
	go func() {
		cmd.Wait()
		close(p.done)
	}()
	p.kill = sync.OnceFunc(func() {
		cmd.Process.Kill()
		<-p.done
		if t.Failed() && !slices.Contains(cmd.Args, "--print-table") {
			t.Logf("%v:\n%s", cmd.Args, &p.log)
		}
	})
	t.Cleanup(p.kill)
	return p
}

func (s *site) launch(args ...string) *process {
	// An external broker has the receipts of other sites, about which the relay would ask.
	if brokertest.External() != "" && !slices.Contains(args, "status") {
		id := s.prefix
		if i := slices.Index(args, "--table"); i >= 0 {
			id += args[i+1]
		}
		args = append([]string{"--transactional-id", id}, args...)
	}
	return start(s.t, s.oncelog(append([]string{"outbox"}, args...)...))
}

func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *process) signal(s os.Signal) { must(p.t, p.Process.Signal(s)) }

func (p *process) stop() {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	testenv.WaitFor(p.t, patience, "the relay's end", p.exited)
	if !p.ProcessState.Success() {
		p.t.Errorf("the relay has ended with %v", p.ProcessState)
	}
}

// await returns the submatches of a regular expression in the output.
func (p *process) await(pattern string) (match []string) {
	p.t.Helper()
	re := regexp.MustCompile(pattern)
	testenv.WaitFor(p.t, patience, pattern, func() bool {
		exited := p.exited()
		match = re.FindStringSubmatch(p.log.String())
		if match == nil && exited {
			p.t.Fatalf("the process has ended without printing %s", pattern)
		}
		return match != nil
	})
	return match
}
