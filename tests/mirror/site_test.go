package mirror

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

const timeout = time.Minute

var kafkaJars = os.Getenv("KAFKA_JARS")

func isKafka40() bool {
	found, _ := filepath.Glob(kafkaJars + "/kafka-clients-4.0.*")
	return found != nil
}

func TestMain(m *testing.M) {
	parallel := "28" // Most tests only wait. With more, two cores take seconds for one pass.
	if brokertest.Race {
		parallel = "16" // An idle pair of brokers then takes several times the processor time.
	}
	flag.Set("test.parallel", parallel)
	flag.Parse()
	os.Exit(brokertest.Main(m.Run))
}

// turns admits a busy test for each processor. With more, nodes would suspect each other.
var turns = make(chan struct{}, runtime.GOMAXPROCS(0))

func takeTurn(t *testing.T) {
	t.Parallel()
	turns <- struct{}{}
	t.Cleanup(func() { <-turns })
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A site is a cluster with two listeners. The one for clients advertises proxies.
type site struct {
	t             testing.TB
	direct, backs []string // the addresses of the listeners
	fronts        []*proxy
	dirs          []string
	cluster       *brokertest.Cluster // nil for Apache Kafka
	kill          func(node int)      // by index
}

func (s *site) addNode(direct, controller, dir string) []string {
	back := brokertest.FreeAddr(s.t)
	front := newProxy(s.t, back)
	s.direct = append(s.direct, direct)
	s.backs = append(s.backs, back)
	s.fronts = append(s.fronts, front)
	s.dirs = append(s.dirs, dir)
	return []string{
		"listeners=PLAINTEXT://" + direct + ",CLIENT://" + back + ",CONTROLLER://" + controller,
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,CLIENT://%s", direct, front.addr),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
	}
}

func commonSettings(nodes int) []string {
	settings := append(workload.GroupSettings(), "group.initial.rebalance.delay.ms=0",
		fmt.Sprint("default.replication.factor=", nodes))
	for _, key := range []string{
		"min.insync.replicas", "transaction.state.log.min.isr",
		"share.coordinator.state.topic.min.isr",
	} {
		settings = append(settings, fmt.Sprint(key, "=", min(nodes, 2)))
	}
	for _, topic := range []string{
		"offsets.topic", "transaction.state.log", "share.coordinator.state.topic",
	} {
		settings = append(settings, topic+".num.partitions=3",
			fmt.Sprint(topic, ".replication.factor=", nodes))
	}
	return settings
}

// newOncelog does not start the nodes.
func newOncelog(t testing.TB, nodes int, settings ...string) *site {
	c := brokertest.NewCluster(t, nodes, commonSettings(nodes)...)
	s := &site{t: t, cluster: c, kill: func(i int) { c.Nodes[i].Kill() }}
	for _, n := range c.Nodes {
		n.Set(append(s.addNode(n.Addr(), n.ControllerAddr(), n.Dir()), settings...)...)
	}
	return s
}

func startOncelog(t testing.TB, nodes int, settings ...string) *site {
	s := newOncelog(t, nodes, settings...)
	s.cluster.Start()
	return s
}

// startSource starts Apache Kafka if there is one.
func startSource(t testing.TB, nodes int, settings ...string) *site {
	if kafkaJars == "" {
		return startOncelog(t, nodes, settings...)
	}
	s := &site{t: t}
	dir := t.TempDir()
	var controllers, voters []string
	for i := range nodes {
		controllers = append(controllers, brokertest.FreeAddr(t))
		voters = append(voters, fmt.Sprint(i+1, "@", controllers[i]))
	}
	var started []*program
	for i := range nodes {
		data := filepath.Join(dir, fmt.Sprint("data", i))
		listeners := s.addNode(brokertest.FreeAddr(t), controllers[i], data)
		file := writeFile(t, slices.Concat([]string{
			"process.roles=broker,controller", fmt.Sprint("node.id=", i+1), "log.dirs=" + data,
			"controller.listener.names=CONTROLLER",
			"controller.quorum.voters=" + strings.Join(voters, ","),
		}, commonSettings(nodes), listeners, settings)...)
		started = append(started, startProgram(t, "bash", "-c",
			`"$0" kafka.tools.StorageTool format -c "$1" -t bWlycm9yLXNvdXJjZS0wMQ &&
			KAFKA_HEAP=-Xmx768M exec "$0" kafka.Kafka "$1"`, "../suites/kafka/tool", file))
	}
	s.kill = func(i int) { started[i].Process.Kill() }
	testenv.Eventually(t, 2*timeout, func() error {
		cl := workload.Brokers(s.direct).NewClient()
		defer cl.Close()
		brokers, err := kadm.NewClient(cl).ListBrokers(t.Context())
		if len(brokers) < nodes {
			return fmt.Errorf("Kafka has %d brokers: %v\n%s", len(brokers), err, &started[0].output)
		}
		return nil
	})
	return s
}

func (s *site) killAll() {
	if s.cluster != nil {
		s.cluster.Kill()
		return
	}
	for i := range s.direct {
		s.kill(i)
	}
}

// A program is killed when its test ends.
type program struct {
	*exec.Cmd
	output testenv.LogBuffer
	wait   func() error
}

func startProgram(t testing.TB, args ...string) *program {
	p := &program{Cmd: exec.CommandContext(t.Context(), args[0], args[1:]...)}
	p.Stdout = &p.output
	p.Stderr = &p.output
	p.wait = sync.OnceValue(p.Wait)
	must(t, p.Start())
	t.Cleanup(func() { p.wait() })
	return p
}

func writeFile(t testing.TB, lines ...string) string {
	name := filepath.Join(t.TempDir(), "file.properties")
	must(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	return name
}

// mirrorOf returns the setting for a source, with further lines of its file.
func mirrorOf(t testing.TB, addrs []string, lines ...string) string {
	return "mirror.source.config=" +
		writeFile(t, append(lines, "bootstrap.servers="+strings.Join(addrs, ","))...)
}

// clients returns the addresses that can be pointed elsewhere.
func (s *site) clients() (addrs workload.Brokers) {
	for _, p := range s.fronts {
		addrs = append(addrs, p.addr)
	}
	return addrs
}

// pointAt leads the clients of s to another site, or nowhere for nil.
func (s *site) pointAt(other *site) {
	for i, p := range s.fronts {
		if other == nil {
			p.point("", nil)
		} else {
			p.point(other.backs[i%len(other.backs)], nil)
		}
	}
}

func (s *site) rewrite(f func(kmsg.Response)) {
	for i, p := range s.fronts {
		p.point(s.backs[i], f)
	}
}

func (s *site) client(opts ...kgo.Opt) *kgo.Client {
	cl := workload.Brokers(s.direct).NewClient(opts...)
	s.t.Cleanup(cl.Close)
	return cl
}

func (s *site) createTopics(partitions int32, names ...string) {
	s.t.Helper()
	created, err := kadm.NewClient(s.client()).CreateTopics(s.t.Context(), partitions, -1, nil,
		names...)
	must(s.t, err)
	must(s.t, created.Error())
}

// try is [brokertest.Command.Try] for this site.
func (s *site) try(line string, code int, patterns ...string) (string, error) {
	return brokertest.Command{
		Line: line, Args: []string{"--bootstrap-server", strings.Join(s.direct, ",")},
		Dir: filepath.Dir(s.dirs[0]), Timeout: 2 * timeout,
	}.Try(s.t, code, patterns...)
}

func (s *site) run(line string, code int, patterns ...string) string {
	s.t.Helper()
	out, err := s.try(line, code, patterns...)
	must(s.t, err)
	return out
}

// retries paces the repeated commands of all tests together. Each is a process, and those of dozens
// of waiting tests would starve the brokers that they wait for.
var retries = time.Tick(40 * time.Millisecond)

// await repeats a command until it has the exit code and output.
func (s *site) await(line string, code int, patterns ...string) (out string) {
	s.t.Helper()
	testenv.Eventually(s.t, timeout, func() (err error) {
		out, err = s.try(line, code, patterns...)
		if err != nil {
			workload.Wait(s.t.Context(), 100*time.Millisecond)
			<-retries
		}
		return err
	})
	return out
}

// awaitCut blocks until the mirror has the topics and a recent cut.
func (s *site) awaitCut(topics int) {
	s.t.Helper()
	s.await("mirror", 0, fmt.Sprintf(": %d topics?,", topics))
	s.awaitCutAfter(time.Now().Add(-3 * time.Second))
}

// awaitCutAfter polls at random intervals, so it returns at any phase of the samples.
func (s *site) awaitCutAfter(began time.Time) {
	s.t.Helper()
	testenv.Eventually(s.t, timeout, func() error {
		var m report.Mirror
		workload.Wait(s.t.Context(), rand.N(time.Second))
		out, err := s.try("mirror --json", 0)
		json.Unmarshal([]byte(out), &m)
		if err != nil || !m.Cut.After(began) {
			return fmt.Errorf("no cut in %s: %v", out, err)
		}
		return nil
	})
}

func readLog(t testing.TB, dir string) (batches []protocol.Batch) {
	names, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(t, err)
		for b, rest, err := protocol.SplitBatch(data); err == nil; {
			batches = append(batches, b)
			b, rest, err = protocol.SplitBatch(rest)
		}
	}
	return batches
}

// wantSameBytes checks that the logs of a promoted mirror begin with those of its source. Only the
// source's coordinators may have added to these since.
func wantSameBytes(t *testing.T, source *site, dirs ...string) {
	t.Helper()
	const firstOwnEpoch = 100_000
	partitions, _ := filepath.Glob(filepath.Join(source.dirs[0], "*-[0-9]*"))
	size := 0
	for _, from := range partitions {
		name := filepath.Base(from)
		original := readLog(t, from)
		if strings.Contains(name, "-repartition-") {
			continue // Kafka Streams deletes its records
		}
		for _, dir := range dirs {
			copied := slices.DeleteFunc(readLog(t, filepath.Join(dir, name)),
				func(b protocol.Batch) bool { return b.Header().LeaderEpoch >= firstOwnEpoch })
			if len(copied) > len(original) || len(copied) == 0 && len(original) > 0 &&
				name[:2] == "__" && !strings.HasPrefix(name, "__cluster_metadata") {
				t.Fatalf("%s has %d batches, and the source %d", name, len(copied), len(original))
			}
			for i, b := range original {
				if i < len(copied) && bytes.Equal(b, copied[i]) {
					size += len(b)
				} else if i < len(copied) || !b.Header().Control() && name[:2] != "__" {
					t.Fatalf("%s in %s differs at offset %d", name, dir, b.Header().BaseOffset)
				}
			}
		}
	}
	t.Logf("%d bytes are equal", size)
	if size == 0 {
		t.Error("nothing was compared")
	}
}
