package tools

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

var record = flag.Bool("record", false, "rewrite the transcripts")

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// shell runs scripts in which "topics ..." is "kafka-topics.sh --bootstrap-server $B ...", and so
// on. $P is a prefix for names that is unique on a shared broker.
type shell struct {
	t                     *testing.T
	dir, prefix, preamble string
}

// planFunction defines "plan t:0:1,2 ...", which writes the file plan: $P-t-0 on brokers 1 and 2.
const planFunction = `plan() {
	echo "$@" | sed -E 's/([a-z]+):([0-9]+):([0-9,]*)/{"topic":"'$P'-\1","partition":\2,"replicas":[\3]}/g
		s/ /,/g; s/.*/{"version":1,"partitions":[&]}/' > plan
}
`

func newShell(t *testing.T, address string) *shell {
	s := &shell{t: t, dir: t.TempDir(), prefix: "tl" + rand.Text()[:4]}
	bin := cmp.Or(os.Getenv("KAFKA_BIN"), s.dir)
	s.preamble = fmt.Sprintf("export LC_ALL=C PATH='%s':\"$PATH\" B=%s P=%s\n",
		bin, address, s.prefix)
	s.preamble += planFunction
	links := []string{"cub", "ub"}
	for _, name := range []string{"topics", "broker-api-versions", "cluster", "metadata-quorum",
		"consumer-groups", "configs", "console-producer", "console-consumer", "get-offsets",
		"features"} {
		links = append(links, "kafka-"+name+".sh")
		short := name[strings.LastIndex(name, "-")+1:]
		s.preamble += fmt.Sprintf("%s() { kafka-%s.sh --bootstrap-server $B \"$@\"; }\n",
			short, name)
	}
	for short, name := range map[string]string{
		"all_groups": "groups", "share_groups": "share-groups", "streams_groups": "streams-groups",
		"share_consumer": "console-share-consumer", "reassign": "reassign-partitions",
	} {
		links = append(links, "kafka-"+name+".sh")
		s.preamble += fmt.Sprintf("%s() { kafka-%s.sh --bootstrap-server $B \"$@\"; }\n",
			short, name)
	}
	for _, name := range []string{"acls", "delegation-tokens"} {
		links = append(links, "kafka-"+name+".sh")
		s.preamble += fmt.Sprintf(
			"%s() { kafka-%s.sh --bootstrap-server $B --command-config admin \"$@\"; }\n",
			strings.TrimPrefix(name, "delegation-"), name)
	}
	if bin == s.dir {
		for _, link := range links {
			must(t, os.Symlink(brokertest.Binary(t), filepath.Join(bin, link)))
		}
	}
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *shell) command(script string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.t.Context(), 90*time.Second)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "sh", "-c", s.preamble+script)
	cmd.Dir = s.dir
	cmd.WaitDelay = 5 * time.Second
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0")
	return cmd
}

// run returns standard output, followed by the exit code unless it is 0, and standard error.
func (s *shell) run(script string) (stdout, stderr string) {
	var out, errOut strings.Builder
	cmd := s.command(script)
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	if err := cmd.Run(); err != nil {
		fmt.Fprintf(&out, "[%v]\n", err)
	}
	return out.String(), errOut.String()
}

func (s *shell) expect(script, want string) {
	s.t.Helper()
	if got, stderr := s.run(script); got != want {
		s.t.Fatalf("%s\ngot  %q\nwant %q\n%s", script, got, want, stderr)
	}
}

func startBroker(t *testing.T, settings ...string) (*brokertest.Broker, *shell) {
	t.Parallel()
	b := brokertest.Start(t, append(settings,
		"group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0",
		"group.consumer.assignment.interval.ms=0", "group.share.assignment.interval.ms=0",
		"group.streams.assignment.interval.ms=0", "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1")...)
	return b, newShell(t, b.Addr())
}

func TestTranscripts(t *testing.T) {
	t.Parallel()
	files, err := os.ReadDir("testdata")
	must(t, err)
	for _, file := range files {
		t.Run(file.Name(), func(t *testing.T) { replay(t, filepath.Join("testdata", file.Name())) })
	}
}

// locked are the broker's settings for the transcripts named locked_*.
var locked = []string{
	"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "super.users=User:admin",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "delegation.token.secret.key=token-secret",
	"listener.name.plaintext.plain.sasl.jaas.config=" + plainModule +
		`user_admin="admin-secret" user_dave="dave-secret";`,
}

const plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule required "

// startSecured is like startBroker, and writes each user's properties to a file of that name.
func startSecured(t *testing.T, settings ...string) (*brokertest.Broker, *shell) {
	b, s := startBroker(t, append(settings, locked...)...)
	for _, user := range []string{"admin", "dave", "stranger"} {
		must(t, os.WriteFile(filepath.Join(s.dir, user), fmt.Appendf(nil,
			"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
				"sasl.jaas.config=%susername=%q password=%q;\n",
			plainModule, user, user+"-secret"), 0o600))
	}
	return b, s
}

// startThree is like startBroker for three nodes with two log directories each. It returns the
// address of the first.
func startThree(t *testing.T) (string, *shell) {
	t.Parallel()
	address := brokertest.External()
	if address == "" {
		c := brokertest.NewCluster(t, 3)
		for _, n := range c.Nodes {
			n.Set(fmt.Sprintf("log.dirs=%s/data,%[1]s/data2", t.TempDir()))
		}
		c.Start()
		address = c.Addrs()[0]
	}
	return address, newShell(t, address)
}

func startFor(t *testing.T, file string) (address string, s *shell) {
	start := startBroker
	if strings.Contains(file, "three_") {
		return startThree(t)
	}
	if strings.Contains(file, "locked_") {
		start = startSecured
	}
	b, s := start(t)
	return b.Addr(), s
}

func replay(t *testing.T, file string) {
	address, s := startFor(t, file)
	text, err := os.ReadFile(file)
	must(t, err)
	_, port, _ := net.SplitHostPort(address)
	names := strings.NewReplacer(s.prefix, "prefix", "localhost", "127.0.0.1")
	ports := regexp.MustCompile(`(127\.0\.0\.1[: ]+)` + port + `\b`)
	neutral := func(out string) string {
		return ports.ReplaceAllString(names.Replace(out), "${1}PORT.")
	}
	varying := regexp.MustCompile(`((?:TopicId|Cluster ?I[Dd]): +)[\w-]{22}|(HighWatermark: +|LeaderEpoch: +)\d+|\b\d{13}\b` +
		`|/[\w./-]+/data2?\b` +
		`|(tokenId : )\S+|(?:\S{22} )?[\w+/]{86}==|\b[\d-]{10}T\d\d:\d\d\b(?:( )|(\n))`)
	var recorded strings.Builder
	members := newMembers(t, address)
	for _, want := range regexp.MustCompile(`(?m)^\$ `).Split(string(text), -1)[1:] {
		script, rest, _ := strings.Cut(want, "\n")
		var stdout, stderr string
		if !members.run(strings.ReplaceAll(script, "$P", s.prefix)) {
			stdout, stderr = s.run(script)
		}
		got := script + "\n"
		for line := range strings.Lines(rest) {
			if part, ok := strings.CutPrefix(line, "! "); ok {
				got += line
				if !strings.Contains(neutral(stderr), strings.TrimSpace(part)) {
					t.Errorf("%s\nstandard error lacks %q:\n%.500s", script, part, stderr)
				}
			}
		}
		got += varying.ReplaceAllString(neutral(stdout), "$1$2$3*$4$5")
		recorded.WriteString("$ " + got)
		if got != want && !*record {
			t.Errorf("got:\n%swant:\n%sstandard error:\n%s", got, want, stderr)
		}
	}
	if *record {
		must(t, os.WriteFile(file, []byte(recorded.String()), 0o644))
	}
}
