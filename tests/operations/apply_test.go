package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"oncelog/tests/brokertest"
)

// saveFile writes a file into a directory, and returns its path.
func saveFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// pipe runs a command with an input.
func (o *operator) pipe(input, line string, code int, patterns ...string) string {
	o.t.Helper()
	out, err := o.try(line, input, code, patterns...)
	must(o.t, err)
	return out
}

// as returns an operator who logs in at a secured machine with a password.
func (m *machine) as(user, password string) *operator {
	file := saveFile(m.t, m.t.TempDir(), "client.properties", fmt.Sprintf(
		"security.protocol=SASL_SSL\nssl.ca.location=%s\nsasl.mechanism=SCRAM-SHA-512\n"+
			"sasl.username=%s\nsasl.password=%s\n",
		filepath.Join(m.data, "secure", "ca.pem"), user, password))
	return &operator{t: m.t, args: []string{"-b", m.addr, "--command-config", file}}
}

func startSecuredMachine(t *testing.T) *machine {
	m := newMachine(t)
	m.run("secure", 0)
	m.start()
	return m
}

const (
	noChange = "There is nothing to change"

	shopFile = `topics:
  orders: {partitions: 2, settings: {retention.ms: 3d, min.cleanable.dirty.ratio: 0.30}}
settings: {log.retention.bytes: 1GiB, num.partitions: 2}
users:
  alice: {passwordFile: alice}
rights:
  alice:
    - {allow: "read,write", resources: orders}
quotas:
  - {user: alice, producer_byte_rate: 10MB}
`
)

func TestApplyMakesASecuredNodeMatchItsFile(t *testing.T) {
	takeTurn(t)
	m := startSecuredMachine(t)
	dir := t.TempDir()
	apply := "apply " + saveFile(t, dir, "shop.yaml", shopFile)
	m.run(apply, 2, "shop.yaml, line 5: the password of alice: .*no such file")
	saveFile(t, dir, "alice", "first-secret\r\n")
	m.run(apply+" --dry-run --exit-code", 3, `\+ topic orders: 2 partitions`, `\+ user alice`)
	m.run("topic list", 0, "There are no topics")
	m.run(apply, 0, "Added 12, changed 0 and removed 0", "restart for num.partitions")
	m.as("alice", "first-secret").run("produce orders <hello", 0)

	const passwordSet = "AlterUserSCRAMCredentials"
	before := strings.Count(readFile(t, m.broker.log), passwordSet)
	m.run(apply, 0, noChange)
	after := strings.Count(readFile(t, m.broker.log), passwordSet)
	if after != before || after == 0 {
		t.Errorf("the audit log had %d changes of a password, and has %d", before, after)
	}
	// A password that is valid only during an overlap is not the user's password.
	m.run("user passwd alice --overlap 1h --password-stdin <second-secret", 0)
	m.run(apply+" --json", 0, `"action": "change",\s+"kind": "user"`, `"applied": true`)
	m.as("alice", "second-secret").run("topic list", 1)

	m.run("topic create extra", 0)
	m.run("topic set orders segment.ms=1h", 0)
	m.run("user add bob --password-stdin <third-secret", 0)
	kafka := m.keepLogin(m.addr)
	kafka.run("kafka-acls --add --allow-principal User:ops --allow-host office --operation Read "+
		"--group a*", 0)
	kafka.run("kafka-acls --add --producer --allow-principal User:bob --topic extra", 0)
	kafka.run("kafka-configs --alter --entity-type clients --entity-default "+
		"--add-config request_percentage=500.1", 0)
	m.run("config set log.segment.bytes=100MB", 0)
	exported := m.run("export", 0, "host: office", "bob: {}")
	m.pipe(exported, "apply - --prune --dry-run --exit-code", 0, noChange)
	if all := exported + readFile(t, m.broker.log); strings.Contains(all, "-secret") {
		t.Errorf("a password is in\n%s", all)
	}

	m.run(apply, 0, noChange)
	m.pipe("", "apply - --prune -y", 2, "the file is empty")
	m.pipe(`{"topics": {}, "users": null, "rights": {}}`, "apply - --prune -y", 0, noChange)
	m.run(apply+" --prune -y", 1, `end the file with the line "\.\.\."`)
	m.pipe(exported, "apply - --prune --dry-run --exit-code", 0)
	saveFile(t, dir, "shop.yaml", shopFile+"...\n")
	m.run(apply+" --prune -y", 0, "Deleted the topic extra", "- user bob", "- ACL: allow User:ops",
		"- quota of each client-id", "- setting log.segment.bytes", "- topic orders: segment.ms")
	m.run(apply+" --prune", 0, noChange)
	m.as("alice", "first-secret").run("consume orders", 0, "hello")
}

func TestApplyChecksThePlanBeforeTheFirstChange(t *testing.T) {
	takeTurn(t)
	m := startSecuredMachine(t)
	m.run("topic create orders -p 2", 0)
	m.run("user add ci --password-stdin <secret", 0)
	m.run("allow ci all cluster:", 0)
	m.run("allow ci describe,describe-configs *", 0)
	before := m.run("export", 0)
	const valid = "rights: {ci: [{allow: read, resources: a}]}\n"
	for _, c := range []struct{ text, want string }{
		{"topics: {a: , b: {replicationFactor: 3}}", "topic b: .*3"},
		{"topics: {a: , orders: {partitions: 1}}", "cannot shrink"},
		{"topics: {orders: {settings: {remote.storage.enable: true}}}", "topic orders"},
		{"quotas: [{user: a, producer_byte_rate: 0.5}]", "fractional"},
		{"users: {nobody: }", "does not exist"},
		{"settings: {remote.log.storage.system.enable: true}", "refuses that"},
	} {
		m.pipe(valid+c.text, "apply -", 1, "standard input, line 2: .*"+c.want)
	}
	ci := m.as("ci", "secret")
	ci.pipe(`{"topics": {"a": {}}}`, "apply - --prune", 1, "topic orders: .*may not delete")
	ci.pipe(`rights: {"*": [{deny: all, resources: "cluster:"}]}`, "apply -", 1, "would lose")
	ci.pipe(`{"users": {"admin": {}}, "rights": {"bob": []}}`, "apply - --prune", 0, noChange,
		"The user ci stays", "The rights of ci stay")
	if after := m.run("export", 0); after != before {
		t.Errorf("the cluster has changed from\n%s\nto\n%s", before, after)
	}
}

// manyTopics returns a file in JSON whose topics have one setting.
func manyTopics(n int, retention string) string {
	var topics []string
	for i := range n {
		topics = append(topics,
			fmt.Sprintf(`"t%d": {"settings": {"retention.ms": %q}}`, i, retention))
	}
	return `"topics": {` + strings.Join(topics, ",") + "}"
}

func countRequests(t *testing.T, b *brokertest.Broker) (sum int) {
	counts := regexp.MustCompile(`(?m)^oncelog_request_duration_seconds_count\S+ (\d+)$`)
	for _, match := range counts.FindAllStringSubmatch(get(t, b.URL()+"/metrics"), -1) {
		n, err := strconv.Atoi(match[1])
		must(t, err)
		sum += n
	}
	return sum
}

func TestApplySendsFewRequestsForManyTopics(t *testing.T) {
	takeTurn(t)
	b := brokertest.Start(t)
	o := connect(t, b.Addr())
	for _, run := range []struct{ topics, want string }{
		{manyTopics(2000, "1d"), "Added 2000,"},
		{manyTopics(2000, "2d"), "changed 2000 "},
		{manyTopics(1, "2d"), "removed 1999"},
	} {
		before := countRequests(t, b)
		o.pipe("{"+run.topics+"}", "apply - --prune", 0, run.want)
		if n := countRequests(t, b) - before; n == 0 || n > 60 {
			t.Errorf("%s with %d requests", run.want, n)
		}
	}
}

func TestAppliesAtOnceAllSucceed(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	f.run("topic create grown", 0)
	f.run("topic create old", 0)
	f.run("user add old", 0)
	dir := t.TempDir()
	saveFile(t, dir, "alice", "secret")
	topics := strings.Replace(manyTopics(20, "1d"), "{", `{"grown": {"partitions": 3},`, 1)
	file := saveFile(t, dir, "values.json", `{`+topics+`,
		"settings": {"num.partitions": 2, "log.retention.ms": 8.64e+07},
		"users": {"alice": {"passwordFile": "alice"}},
		"rights": {"alice": [{"allow": "read", "resources": ["t*"]}]}}`)
	var runs sync.WaitGroup
	for _, m := range f.machines {
		runs.Go(func() {
			if _, err := m.try("apply --prune -y "+file, "", 0); err != nil {
				t.Error(err)
			}
		})
	}
	runs.Wait()
	for _, m := range f.machines {
		m.run("apply --prune "+file, 0, noChange)
		m.pipe(m.run("export", 0), "apply - --prune --dry-run --exit-code", 0)
	}
	f.run("config get balancer.enable", 0, "true")
	f.awaitHealthy()

	f.machines[2].kill()
	saveFile(t, dir, "alice", "another")
	f.await("apply --prune "+file, 0)
	f.machines[0].as("alice", "another").run("topic list --json", brokertest.AnyCode, `"t19"`)
}

func TestApplyRefusesAMirror(t *testing.T) {
	takeTurn(t)
	source := brokertest.Start(t)
	file := saveFile(t, t.TempDir(), "source.properties", "bootstrap.servers="+source.Addr())
	mirror := brokertest.StartCluster(t, 1, "mirror.source.config="+file)
	connect(t, mirror.Addrs()...).pipe("topics: {a: }", "apply -", 1, "this cluster is a mirror")
}

func TestExportThatLacksHiddenTopicsPrunesNothing(t *testing.T) {
	takeTurn(t)
	m := startSecuredMachine(t)
	m.run("topic create orders", 0)
	m.run("topic create salaries", 0)
	m.run("user add ci --password-stdin <secret", 0)
	m.run("allow ci all cluster:", 0)
	m.run("allow ci describe,describe-configs orders", 0)
	ci := m.as("ci", "secret")
	wantIncomplete := func() {
		t.Helper()
		out := ci.run("export", 0, "This user may not describe every topic")
		file := regexp.MustCompile("This user may not .*\n").ReplaceAllString(out, "")
		m.pipe(file, "apply - --prune -y", 1, "- topic salaries", "nothing has changed")
	}
	wantIncomplete()
	m.run("allow ci describe,describe-configs *", 0)
	ci.run("export", 0, "salaries", `(?m)^\.\.\.`)
	m.run("deny ci all sal*", 0)
	wantIncomplete()
}

func TestFirstRetentionOfATopicIsComparedWithEachNodesDefault(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.machines[0].start()
	f.run("topic create orders", 0)
	second := newMachine(t, "log.retention.hours=-1")
	second.start("join", f.invite("--open"))
	f.await("cluster", 0, "2 nodes")
	apply := "apply --keep-records " +
		saveFile(t, t.TempDir(), "orders.yaml", "topics: {orders: {settings: {retention.ms: 30d}}}")
	for _, m := range []*machine{f.machines[0], second} {
		m.run(apply, 0, "left out.*retention.ms")
	}
	f.run("topic set orders retention.ms=30d", 0, "changes from -1")
}

func TestFirstRetentionOfATopicWaitsForANodeThatIsDown(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	c.Nodes[2].Stop()
	apply := "apply --keep-records " +
		saveFile(t, t.TempDir(), "orders.yaml", "topics: {orders: {settings: {retention.ms: 30d}}}")
	o.run(apply, brokertest.AnyCode, "replicas of orders and does not tell its retention.ms")
	c.Nodes[2].Restart()
	o.awaitHealthy()
	o.run(apply, 0, "Added 1")
}
