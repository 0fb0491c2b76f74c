package main

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestReplicasCommand(t *testing.T) {
	c := surveytest.StartThree(t)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	runSteps(t, env, []step{
		{"topic create orders -p 3 -r 1 min.insync.replicas=2", 0, "Created"},
		{"topic create other -r 1", 0, "Created"},
		{"replicas", 2, "expected a topic or --all"},
		{"replicas orders 0", 2, "not a number of replicas"},
		{"replicas --all orders 3", 2, "not a number of replicas"},
		{"replicas orders 3 --throttle 50", 2, "at least 1kB"},
		{"replicas orders 3 --cancel", 2, "--cancel takes only"},
		{"replicas ordres 3", 1, "did you mean orders?"},
		{"replicas orders 4", 1, "needs 4 replicas, and only 3 nodes can hold one"},
		{"replicas orders --nodes 1,7", 1, "no broker 7"},
		{"replicas orders", 0, "No partition is moving."},
		{"replicas orders --nodes 1", 0, "Moved 2 partitions"},
	})
	surveytest.NewWriter(t, c, "").Write(ordersZero, 3)
	t.Chdir(t.TempDir())
	const plan = `{"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}`
	if err := os.WriteFile("plan", []byte(plan), 0o600); err != nil {
		t.Fatal(err)
	}
	runSteps(t, env, []step{
		{"replicas orders 2 --dry-run", 0, "writes with acks=all stop while one replica is down"},
		{"replicas orders 3 --dry-run --json", 0, `"state": "planned"`},
		{"topic list orders", 0, "orders 3 1 3"},
		{"kafka-reassign-partitions --execute --reassignment-json-file plan --throttle 0", 0,
			"Successfully started"},
		{"topic list orders", 0, "1 moving"},
		{"cluster", 0, "to copy Paused by a throttle of 0: orders-0."},
		{"explain topic orders --json", 0, `"code": "move-stalled"`},
		{"cluster", 0, "!throttle is set"},
		{"doctor", anyCode, "Some reassignments are stalled. Paused"},
		{"cluster verify orders", 0, "3 with one replica"},
		{"replicas orders --no-wait --json", 0, `"waits": "paused"`},
		{"replicas other --cancel", 0, "!Removed"},
		{"kafka-reassign-partitions --cancel --reassignment-json-file plan --preserve-throttles", 0,
			"Successfully cancelled"},
		{"doctor", anyCode, "moves all 1 topic would catch up slowly"},
		{"cluster", 0, "a throttle is set without a reassignment: orders"},
		{"kafka-reassign-partitions --execute --reassignment-json-file plan", 0, "Successfully"},
		{"replicas orders --cancel", 0, "reassignments of 1 partition. Removed the throttle."},
		{"doctor", 0, "!throttle is set"},
		{"replicas orders 3 --throttle 1GB", 0, "Removed the throttle."},
		{"topic describe orders --all", 0, "3 partitions with 3 replicas"},
		{"kafka-configs --describe --broker 2", 0, "!throttled"},
		{"replicas orders 3", 0, "No partition needs other replicas."},
		{"replicas --all 2 --json", 0, `"state": "done"`},
		{"topic list", 0, "other 1 2"},
		{"cluster verify", 0, "0 different"},
		{"topic create pinned -p 6 -r 1 balancer.exclude=true", 0, "Created"},
		{"replicas pinned --nodes 1", 0, "Moved"},
		{"replicas --all --rebalance --dry-run", 0, "!pinned-"},
		{"replicas --all --rebalance --dry-run", 0, "because of balancer.exclude: pinned."},
		{"replicas pinned --rebalance --dry-run", 0, "pinned-"},
	})
}

const (
	bothRates = "leader.replication.throttled.rate=%d,follower.replication.throttled.rate=%[1]d"
	bothLists = "leader.replication.throttled.replicas=* " +
		"follower.replication.throttled.replicas=*"
)

// setRates gives a node its own rates.
func (u terminalUser) setRates(node, rate int) {
	u.Helper()
	line := fmt.Sprintf("kafka-configs --alter --broker %d --add-config ", node)
	runSteps(u.T, u.env(), []step{{line + fmt.Sprintf(bothRates, rate), 0, "Completed"}})
}

func (u terminalUser) env() []string { return []string{"ONCELOG_BOOTSTRAP_SERVER=" + u.Addrs[0]} }

// throttles returns the settings of all topics and nodes that have to do with a throttle.
func (u terminalUser) throttles() string {
	var out bytes.Buffer
	for _, kind := range []string{"topics", "brokers"} {
		p := &process{env: u.env(), stdout: &out, stderr: &out}
		if p.run([]string{"kafka-configs", "--describe", "--entity-type", kind}) != 0 {
			u.Fatal(&out)
		}
	}
	setting := regexp.MustCompile(`(?m)^ +\S*throttled\S*`)
	return strings.Join(setting.FindAllString(out.String(), -1), "\n")
}

func (u terminalUser) awaitThrottles(when, want string) {
	u.Helper()
	testenv.Eventually(u.T, 10*time.Second, func() error {
		if got := u.throttles(); got != want {
			return fmt.Errorf("%s, the settings are\n%s\nwant\n%s", when, got, want)
		}
		return nil
	})
}

// newSlowTopic creates a topic on node 1 that takes long to copy at 1 kB a second.
func (u terminalUser) newSlowTopic(name string) {
	u.Helper()
	u.run("", "topic create "+name+" -p 1 -r 1", 0, "")
	u.run("", "replicas "+name+" --nodes 1", 0, "")
	u.run(strings.Repeat(strings.Repeat("x", 99_999)+"\n", 60), "produce "+name, 0, "")
}

func TestAThrottlePutsBackWhatItHasChanged(t *testing.T) {
	u := terminalUser{t, surveytest.StartThree(t)}
	u.run("", "topic create audit -r 1 "+bothLists, 0, "")
	u.newSlowTopic("orders")
	u.run("", "topic set orders leader.replication.throttled.replicas=0:1", 0, "")
	u.newSlowTopic("other")
	u.setRates(1, 20_000_000)
	u.setRates(2, 30_000_000)
	var before string
	testenv.Eventually(t, 10*time.Second, func() error {
		before = u.throttles()
		if n := strings.Count(before, "="); n != 7 {
			return fmt.Errorf("%d settings: %s", n, before)
		}
		return nil
	})
	const (
		putBack = "put back the earlier settings"
		slowly  = " 3 --throttle 1kB --no-wait"
	)
	for _, steps := range [][]step{
		{{"replicas audit 3 --throttle 1MB", 0, putBack}},
		{{"replicas orders 1 --throttle 1MB", 0, "No partition needs"}},
		{
			{"replicas orders" + slowly, 0, "Throttled to 1000 B/s"},
			{"replicas orders --cancel", 0, putBack},
		},
		{
			{"replicas orders" + slowly, 0, "Moving"}, {"replicas other" + slowly, 0, "Moving"},
			{"replicas orders --cancel", 0, putBack},
			{"replicas other --no-wait", 0, "Throttled to 1000 B/s"},
			{"topic delete other --yes", 0, "Deleted"}, {"replicas --all", 0, putBack},
		},
		{{"replicas orders" + slowly, 0, "Moving"}, {"replicas orders --throttle 1GB", 0, putBack}},
	} {
		runSteps(t, u.env(), steps)
		u.awaitThrottles(fmt.Sprint("after ", steps), before)
	}

	// The run that has set the throttle sees the end, after another run has changed the rate.
	u.newSlowTopic("raised")
	first := u.start(nil, "replicas raised 3 --throttle 1kB")
	u.await(&first.stderr, "Throttled to 1000 B/s")
	u.run("", "replicas raised --throttle 2kB --no-wait", 0, "")
	_, err := survey.Reassign(t.Context(), u.Cluster,
		map[survey.TopicPartition][]int32{{Topic: "raised"}: nil}, survey.ReassignOptions{})
	if err != nil {
		t.Fatal(err)
	}
	u.wait(first, 1, "did not change as requested")
	u.awaitThrottles("after two runs", before)

	u.newSlowTopic("late")
	runSteps(t, u.env(), []step{{"replicas late" + slowly, 0, "Moving"}})
	u.setRates(2, 40_000_000)
	runSteps(t, u.env(), []step{
		{"kafka-configs --describe --broker 2", 0, "rate=40000000"},
		{"replicas late --cancel", 0, putBack},
	})
	u.awaitThrottles("after a change by hand", strings.ReplaceAll(before, "=3", "=4"))
}

func TestARateWithoutAListIsNamedAndRemoved(t *testing.T) {
	u := terminalUser{t, surveytest.StartThree(t)}
	u.newSlowTopic("orders")
	u.setRates(2, 1000)
	runSteps(t, u.env(), []step{
		{"cluster balance on", 0, ""},
		{"replicas orders 3 --no-wait", 0, "Moving"},
		{"cluster", 0, "Throttled to 1000 B/s (follower.replication.throttled.rate of node 2)"},
		{"replicas orders --throttle off", 0, "Removed the rates of the nodes 2."},
		{"replicas orders --throttle off", 0, "Found no throttle"},
	})
	u.awaitThrottles("after off", "")
}

func TestOnlyALastingStallGetsAdvice(t *testing.T) {
	stall := survey.Wait{Reason: "full", Partitions: []string{"t-0"}, Remedy: "Act.", Stalled: true}
	said := notices{}
	for second, want := range []string{"", "", "Full: t-0. Act.", ""} {
		if got := said.about(stall, time.Unix(int64(second), 0)); got != want {
			t.Errorf("after %d s: got %q, want %q", second, got, want)
		}
	}
	slow := survey.Wait{Reason: "throttled", Partitions: []string{"t-0"}, Remedy: "Act."}
	if got := said.about(slow, time.Unix(4, 0)); got != "Throttled: t-0." {
		t.Error(got)
	}
}

func TestGenerateWarnsWhereReplicasRefuses(t *testing.T) {
	c := surveytest.StartThree(t)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	runSteps(t, env, []step{
		{"kafka-topics --create --topic orders --replica-assignment 1", 0, "Created"},
		{"kafka-configs --alter --broker 2 --add-config log.disk.budget=16MiB", 0, "Completed"},
	})
	w := surveytest.NewWriter(t, c, "")
	w.ValueBytes = 512 << 10
	for range 32 {
		w.Write(ordersZero, 1)
	}
	t.Chdir(t.TempDir())
	writeFiles(t, map[string]string{"topics": `{"version":1,"topics":[{"topic":"orders"}]}`})
	const generate = "kafka-reassign-partitions --generate --topics-to-move-json-file topics " +
		"--broker-list 2"
	runSteps(t, env, []step{
		{"replicas orders --nodes 2", 1, "its log.disk.budget deletes records after"},
		{generate, 0, `"replicas":[2]`},
		{generate, 0, "Warning: With this plan, node 2 would get 16.0 MiB, but its log.disk"},
		{generate, 0, "!--exceed-budget"},
	})
}
