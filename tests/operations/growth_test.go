package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

// A site has the manual's hosts kafka-1 to kafka-5, on this machine's addresses.
type site struct {
	*operator
	dir       string
	addresses *strings.Replacer
	nodes     map[int]*process
}

func newSite(t *testing.T) *site {
	var groups [][]string
	for i := range 10 {
		groups = append(groups, []string{fmt.Sprintf("kafka-%d:%d", i/2+1, 9092+i%2)})
	}
	s := &site{dir: t.TempDir(), addresses: loopback(t, groups...), nodes: map[int]*process{}}
	s.operator = connect(t, s.addresses.Replace("kafka-1:9092"))
	return s
}

func (s *site) data(id int) string { return filepath.Join(s.dir, fmt.Sprint("data", id)) }

// file writes the manual's settings for node 1 as those of another node. Later lines win.
func (s *site) file(id int, lines []string, more ...string) string {
	own := fmt.Sprint("://kafka-", id, ":")
	text := strings.NewReplacer(
		"node.id=1", fmt.Sprint("node.id=", id), "://kafka-1:", own, "://:", own,
		"/var/lib/oncelog", s.data(id),
	).Replace(strings.Join(slices.Concat(lines, more), "\n"))
	name := filepath.Join(s.dir, fmt.Sprint(id, ".properties"))
	must(s.t, os.WriteFile(name, []byte(s.addresses.Replace(text)), 0o600))
	return name
}

// launch starts a node with the settings of file, and small internal topics.
func (s *site) launch(id int, lines []string, more ...string) *process {
	p := launch(s.t, []string{
		"KAFKA_LOG_DIRS=", "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=3",
		"KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS=3", "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0",
		"KAFKA_BALANCER_MAX_DISK_PERCENT=100", // The machine's disk may be nearly full.
	}, s.file(id, lines, more...))
	s.t.Cleanup(func() {
		if strings.Contains(readFile(s.t, p.log), "level=ERROR") {
			s.t.Errorf("node %d has logged an error", id)
		}
	})
	s.nodes[id] = p
	return p
}

func (s *site) awaitReady(ids ...int) {
	s.t.Helper()
	for _, id := range ids {
		s.nodes[id].awaitLine("msg=ready")
	}
}

// follow runs the commands of a block of the manual against node 1, where its reader types them.
func (s *site) follow(block []string) {
	s.t.Helper()
	ran := false
	for _, line := range block {
		if line, ok := strings.CutPrefix(strings.TrimLeft(line, " $"), "oncelog "); ok {
			s.t.Logf("oncelog %s\n%s", line, s.run(s.addresses.Replace(line), 0))
			ran = true
		}
	}
	if !ran {
		s.t.Fatalf("no command in %q", block)
	}
}

// awaitNodes blocks until the cluster is healthy, and has exactly these nodes. Each is a pattern
// for the id and the last columns of its row.
func (s *site) awaitNodes(nodes ...string) {
	s.t.Helper()
	patterns := []string{fmt.Sprintf("is healthy: %d node", len(nodes))}
	for _, n := range nodes {
		patterns = append(patterns, "(?m)^"+strings.ReplaceAll(strings.Replace(n, " ", " .* ", 1),
			" ", " +")+"$")
	}
	s.await("cluster", 0, patterns...)
}

// startLoad returns a running load, and a function that blocks until all its clients go on.
func (s *site) startLoad() (load *workload.Load, progress func(after string)) {
	return s.startLoadAt(workload.Brokers{s.args[1]}, "")
}

func (o *operator) startLoadAt(
	brokers workload.Brokers, prefix string, login ...kgo.Opt,
) (load *workload.Load, progress func(after string)) {
	ctx, cancel := context.WithTimeout(o.t.Context(), 4*timeout)
	o.t.Cleanup(cancel)
	load = workload.New(ctx, workload.Options{
		Brokers: brokers, Strict: true, Timeout: timeout, SessionTimeout: 6 * time.Second,
		Pause: 30 * time.Millisecond, Prefix: prefix, Login: login,
	})
	admin := kadm.NewClient(brokers.NewClient(login...))
	defer admin.Close()
	created, err := admin.CreateTopics(ctx, workload.Partitions, -1, nil, load.Topics()...)
	must(o.t, errors.Join(err, created.Error()))
	o.t.Cleanup(func() {
		if !o.t.Failed() { // Close would wait for writes to nodes that have been stopped
			load.Close()
		}
	})
	load.Start()
	return load, func(after string) {
		o.t.Helper()
		stalled := load.Progress()
		testenv.Eventually(o.t, timeout, func() error {
			if names := stalled(); len(names) > 0 {
				return fmt.Errorf("%s: no progress of %v", after, names)
			}
			return nil
		})
		o.t.Logf("%s: longest pause %v", after, load.LongestPause().Round(time.Millisecond))
	}
}

const (
	voter    = " broker,controller voter"
	observer = " broker,controller observer"
)

var controllerOnly = []string{
	"process.roles=controller", "listeners=CONTROLLER://:9093",
	"advertised.listeners=CONTROLLER://:9093",
}

// One node goes through the manual's procedures, and is one node again, under transactions.
func TestClusterGrowsAndShrinksByTheManual(t *testing.T) {
	takeTurn(t)
	s := newSite(t)
	file := documented(t, "Grow a single node", "properties")[0]
	s.launch(1, []string{"node.id=1", "listeners=PLAINTEXT://:9092", "log.dirs=/var/lib/oncelog"})
	s.awaitReady(1)
	load, progress := s.startLoad()
	progress("a single node")
	s.nodes[1].stop()
	s.launch(1, file).awaitLine("this node runs alone")
	progress("its restart")

	s.launch(2, file)
	s.launch(3, file)
	s.awaitReady(2, 3)
	s.follow(documented(t, "Grow a single node", "sh")[0])
	s.awaitNodes("1 18"+voter, "2 18"+voter, "3 18"+voter)
	progress("Grow a single node")

	must(t, s.nodes[3].Process.Kill())
	s.nodes[3].Wait()
	must(t, os.RemoveAll(s.data(3)))
	s.launch(3, file).awaitLine(`cluster replace 3`)
	s.nodes[3].stop()
	s.follow(documented(t, "Replace a node by hand", "console")[0])
	s.launch(3, file).awaitLine("msg=ready")
	s.run("cluster add-voter 3", 0)
	s.awaitNodes("1 18"+voter, "2 18"+voter, "3 18"+voter)
	progress("Replace a dead node")

	s.launch(4,
		documented(t, "Add a broker or a controller", "properties")[0]).awaitLine("msg=ready")
	s.follow(documented(t, "Add a broker or a controller", "sh")[0])
	s.awaitNodes("1"+voter, "2"+voter, "3"+voter, `4 1\d broker observer`)
	s.run("cluster verify", 0, "Partitions: 18 equal, 0 different")
	progress("Add a node")

	s.launch(5, file, controllerOnly...).awaitLine("msg=ready")
	s.follow(documented(t, "Change the voters", "sh")[0])
	s.awaitNodes("1"+voter, "2"+voter, "3"+observer, "4 broker observer", "5 controller voter")
	progress("Change the voters")

	remove := documented(t, "Remove a node by hand", "sh")
	s.follow(remove[0])
	s.nodes[3].stop()
	s.follow(remove[1])
	s.awaitNodes("1 18"+voter, "2 18"+voter, "4 18 broker observer", "5 controller voter")
	s.run("cluster verify", 0, "Partitions: 18 equal, 0 different")
	progress("Remove a node")

	s.run("replicas --all 1 --nodes 1", 0)
	s.run("cluster remove-voter 2", 0)
	s.run("cluster remove-voter 5", 0)
	for _, id := range []int{2, 4, 5} {
		s.nodes[id].stop()
		s.run(fmt.Sprint("kafka-cluster unregister --id ", id), 0)
	}
	s.awaitNodes("1 18" + voter)
	progress("down to one node")
	s.nodes[1].stop()
	s.launch(1, file).awaitLine("msg=ready")
	progress("its restart")
	load.Finish(t)
}

// Each way to format Kafka's files of a dynamic quorum yields one cluster with three voters.
func TestDynamicQuorumForms(t *testing.T) {
	const list = "-I 1@kafka-1:9093:MvDxzVmcRsaTz33bUuRU6A,2@kafka-2:9093:07R5amHmR32VDA6jHkGbTA," +
		"3@kafka-3:9093:JEXY6aqzQY-32P5TStzaFg"
	for name, c := range map[string]struct {
		flags    []string // of each node
		settings []string
		status   string
	}{
		"unformatted":         {},
		"without a flag":      {flags: []string{"", "", ""}},
		"initial controllers": {flags: []string{list, list, list}, status: "JEXY6aqzQY-32P5TS"},
		"standalone and auto-join": {
			flags:    []string{"--standalone", "--no-initial-controllers", "-N"},
			settings: []string{"controller.quorum.auto.join.enable=true"},
		},
		"one bootstrap server": {
			flags: []string{"-s", "-N", "-N"},
			settings: []string{
				"controller.quorum.auto.join.enable=true",
				"controller.quorum.bootstrap.servers=kafka-1:9093",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			takeTurn(t)
			s := newSite(t)
			file := append(documented(t, "Grow a single node", "properties")[0], c.settings...)
			for i, flags := range c.flags {
				(&operator{t: t}).run("kafka-storage format -t 7Hq2vXkTQ1eYb0sLr3mWdg -c "+
					s.file(i+1, file)+" "+s.addresses.Replace(flags), 0)
			}
			for id := 3; id > 0; id-- {
				s.launch(id, file)
			}
			s.awaitReady(1, 2, 3)
			s.awaitNodes("1"+voter, "2"+voter, "3"+voter)
			s.run("kafka-features describe", 0, `kraft.version.*FinalizedVersionLevel: 1`)
			s.await("kafka-metadata-quorum describe --status", 0, c.status)
			s.run(createOrders, 0)
			s.produce()
			must(t, s.nodes[1].Process.Kill())
			s.args[1] = s.addresses.Replace("kafka-3:9092")
			s.produce()
			s.wantAll()
		})
	}
}

// Earlier releases ran alone with these files. Their directories still do, but a new one waits.
func TestOnlyAUsedDirectoryRunsAlone(t *testing.T) {
	takeTurn(t)
	dynamic := documented(t, "Grow a single node", "properties")[0]
	broker := []string{"process.roles=broker", "listeners=PLAINTEXT://:9092"}
	alone := []string{"controller.quorum.bootstrap.servers=", "controller.quorum.voters="}
	for name, lines := range map[string][]string{
		"dynamic quorum": dynamic,
		"broker":         slices.Concat(dynamic, broker),
		"broker with a voter": slices.Concat(dynamic, broker, alone,
			[]string{"controller.quorum.voters=2@kafka-2:9093"}),
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			line := s.launch(1, lines).awaitLine("waiting for the controllers")
			if !strings.Contains(line, s.addresses.Replace("kafka-2:9093")) ||
				!strings.Contains(line, "to run alone, remove controller.quorum.voters and "+
					"controller.quorum.bootstrap.servers") {
				t.Error(line)
			}
			s.nodes[1].stop()
			s.launch(1, lines, alone...).awaitLine("msg=ready")
			s.run(createOrders, 0)
			s.produce()
			s.nodes[1].stop()
			s.launch(1, lines).awaitLine("this node runs alone")
			s.awaitReady(1)
			s.wantAll()
		})
	}
}
