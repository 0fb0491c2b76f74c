package operations

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// A fleet is a cluster that grows by invite and join. Its operator works on the first machine.
type fleet struct {
	*operator
	machines []*machine
}

// A machine has settings that only keep it apart from the others.
type machine struct {
	*operator
	broker           *process
	file, data, addr string

	expects string // the beginning of an error that the test causes
}

func newMachine(t *testing.T, settings ...string) *machine {
	dir := t.TempDir()
	m := &machine{
		file: filepath.Join(dir, "server.properties"), data: filepath.Join(dir, "data"),
		addr: brokertest.FreeAddr(t),
	}
	m.operator = &operator{t: t, args: []string{"--config", m.file}}
	must(t, os.WriteFile(m.file, []byte(strings.Join(append([]string{
		"listeners=PLAINTEXT://" + m.addr + ",CONTROLLER://" + brokertest.FreeAddr(t),
		"controller.listener.names=CONTROLLER", "log.dirs=" + m.data, "http.listener=",
	}, settings...), "\n")), 0o600))
	return m
}

// launch runs a command that ends up as the broker.
func (m *machine) launch(command ...string) {
	p := launch(m.t, []string{"KAFKA_LOG_DIRS="}, append(command, m.args...)...)
	m.broker = p
	m.t.Cleanup(func() {
		log := readFile(m.t, p.log)
		if m.expects != "" {
			log = strings.ReplaceAll(log, `level=ERROR msg="`+m.expects, "")
		}
		if strings.Contains(log, "level=ERROR") {
			m.t.Errorf("the node at %s has logged an error", m.addr)
		}
	})
}

func (m *machine) start(command ...string) {
	m.t.Helper()
	m.launch(command...)
	m.broker.awaitLine("msg=ready")
}

func (m *machine) kill() {
	m.broker.Process.Kill()
	m.broker.Wait()
}

// login returns the options with which a client is the machine's admin.
func (m *machine) login() []kgo.Opt { return workload.AdminOf(m.t, m.data) }

// newFleet returns a fleet whose first machine has not started.
func newFleet(t *testing.T, settings ...string) *fleet {
	first := newMachine(t, append([]string{
		"node.id=1", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
		"group.initial.rebalance.delay.ms=0", "balancer.max.disk.percent=100",
	}, settings...)...)
	return &fleet{first.operator, []*machine{first}}
}

// startFleet returns a running cluster without security.
func startFleet(t *testing.T, nodes int, settings ...string) *fleet {
	f := newFleet(t, settings...)
	f.machines[0].start()
	f.grow(nodes, "--open")
	return f
}

func (f *fleet) invite(flags string) string {
	f.t.Helper()
	out := f.run("invite --host 127.0.0.1 "+flags, 0)
	return strings.Fields(out[strings.Index(out, "olj1-"):])[0]
}

// grow joins machines until there are n. Their node ids count up from the highest.
func (f *fleet) grow(n int, flags string) {
	f.t.Helper()
	token := f.invite(fmt.Sprint(flags, " --uses ", n-len(f.machines)))
	for len(f.machines) < n {
		m := newMachine(f.t)
		m.start("join", token)
		f.machines = append(f.machines, m)
	}
}

func (f *fleet) brokers(n int) (addrs workload.Brokers) {
	for _, m := range f.machines[:n] {
		addrs = append(addrs, m.addr)
	}
	return addrs
}

// awaitRest blocks until the balancer has nothing to do, and the nodes that are up have these
// numbers of members, voters and replicas. No node has much more than its share.
func (f *fleet) awaitRest(nodes, voters, replicas int) {
	f.t.Helper()
	testenv.Eventually(f.t, timeout, func() error {
		out, err := f.try("cluster balance --json", "", 0)
		var m report.Management
		if err != nil || json.Unmarshal([]byte(out), &m) != nil {
			return fmt.Errorf("%v: %s", err, out)
		}
		var got [3]int
		var shares []int
		for _, n := range m.Nodes {
			if n.Up && n.Lagging == 0 && n.State == "" {
				got[0]++
				got[2] += n.Replicas
				shares = append(shares, n.Replicas)
				if n.Voter {
					got[1]++
				}
			}
		}
		if got != [3]int{nodes, voters, replicas} || m.Planned+m.Moving > 0 ||
			slices.Max(shares) > 2*slices.Min(shares)+1 {
			return fmt.Errorf("want %d nodes, %d voters and %d replicas: %s", nodes, voters,
				replicas, out)
		}
		return nil
	})
}
