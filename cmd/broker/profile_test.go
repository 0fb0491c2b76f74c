package main

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"oncelog/config"
	"oncelog/survey/surveytest"
)

// A step is a command line with its exit code and a part of its output, in which any run of white
// space is one blank. Leading words with "=" are variables. A want that begins with "!" must be
// absent.
type step struct {
	line string
	code int
	want string
}

// anyCode is the exit code of doctor, which also judges the machine that runs the test.
const anyCode = -1

// runSteps replaces the old, new pairs in each line and in its expected output.
func runSteps(t *testing.T, env []string, steps []step, oldnew ...string) {
	t.Helper()
	names := strings.NewReplacer(oldnew...)
	for _, s := range steps {
		args := strings.Fields(names.Replace(s.line))
		env := env[:len(env):len(env)]
		for strings.Contains(args[0], "=") {
			env = append(env, args[0])
			args = args[1:]
		}
		code, stdout, stderr := execute(t, env, args...)
		want, absent := strings.CutPrefix(names.Replace(s.want), "!")
		got := strings.Join(strings.Fields(stdout+stderr), " ")
		if code != s.code && s.code != anyCode || strings.Contains(got, want) == absent {
			t.Errorf("%s: exit code %d, want %d and %q in\n%s%s",
				s.line, code, s.code, s.want, stdout, stderr)
		}
	}
}

func writeFiles(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		} else if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Each cluster has a group of its own, so the list of groups shows where a command has gone.
func TestPrecedenceOfConnections(t *testing.T) {
	t.Chdir(t.TempDir())
	var addrs []string
	for _, group := range []string{"in-a", "in-b"} {
		c := surveytest.Start(t)
		surveytest.NewTopics(t, c, 1, "orders")
		surveytest.Commit(t, c, group, ordersZero, 0)
		addrs = append(addrs, c.Addrs[0])
	}
	writeFiles(t, map[string]string{
		"b.properties":    "bootstrap.servers=" + addrs[1],
		"node.properties": "listeners=PLAINTEXT://" + addrs[1],
		"no-address":      "client.id=x",
		"login":           "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
	})
	home := t.TempDir()
	runSteps(t, []string{"HOME=" + home}, []step{
		{"profile add a -b $A", 0, "Commands now use the profile a."},
		{"profile add b b.properties", 0, "To put it in use: oncelog profile use b"},
		{"profile add b -b $A", 1, "add --replace"},
		{"profile add ../b -b $A", 2, "a name has"},
		{"profile add local -b $A", 2, "this machine"},
		{"profile add c -b nowhere", 1, "expected HOST:PORT"},
		{"profile add c no-address", 1, "add -b HOST:PORT"},
		{"profile list", 0, "local (this machine) - - - * a $A PLAINTEXT - - b $B"},
		{"groups", 0, "in-a"},
		{"groups", 0, "!Using"},
		{"groups nope", 1, "with the profile a: there is no group"},
		{"groups move in-a --to 0 --execute", 0, "Using the profile a ($A)."},
		{"groups --profile b", 0, "in-b"},
		{"groups --profile bb", 1, `there is no profile "bb", did you mean b?`},
		{"groups --profile=", 2, "expected a name"},
		{"groups --profile a -b $B", 0, "in-b"},
		{"groups --profile a --command-config b.properties", 1, "leave out --profile"},
		{"groups -b $B", 0, "in-b"},
		{"groups --command-config b.properties", 0, "in-b"},
		{"groups --command-config no-address", 0, "in-a"},
		{"groups --config node.properties", 0, "in-b"},
		{"groups --set listeners=PLAINTEXT://$B", 0, "in-b"},
		{"ONCELOG_CONFIG=node.properties groups", 0, "in-b"},
		{"KAFKA_LISTENERS=PLAINTEXT://$B ONCELOG_PROFILE=a groups", 0, "in-b"},
		{"KAFKA_LISTENERS=PLAINTEXT://$B groups --profile a", 0, "in-a"},
		{"KAFKA_HEAP_OPTS=-Xmx1g groups", 0, "in-a"},
		{"ONCELOG_PROFILE=b groups", 0, "in-b"},
		{"ONCELOG_BOOTSTRAP_SERVER=$B groups", 0, "in-b"},
		{"ONCELOG_BOOTSTRAP_SERVER=$B groups -b $A", 0, "in-a"},
		{"ONCELOG_BOOTSTRAP_SERVER=$B profile use a", 0, "overrides the profile in use"},
		{"kafka-groups --list", 0, "in-a"},
		{"kafka-groups --list", 0, "Using the profile a ($A)."},
		{"kafka-groups --list -b $B", 0, "in-b"},
		{"kafka-groups --list --bootstrap-server=", 1, "must be specified"},
		{"kafka-consumer-groups --list --profile b", 0, "in-b"},
		{"kafka-groups --list --command-config b.properties", 0, "in-b"},
		{"kafka-broker-api-versions", 0, "ApiVersions"},
		{"cub kafka-ready 1 1", 1, "must be specified"},
		{"secure status", 1, "is not secured"},
		// The test's standard input is the password.
		{"profile add c login -b $A --user alice --use", 0, "it does not work at the moment"},
		{"groups", 1, "does not expect a SASL login"},
		{"groups -b $A", 0, "in-a"},
		{"profile list --json", 0, `"user": "alice"`},
		{"profile list --json", 0, "!num.partitions"},
		{"profile remove c", 0, "Commands now use the broker on this machine."},
		{"kafka-groups --list", 1, "must be specified"},
	}, "$A", addrs[0], "$B", addrs[1])
	files, _ := filepath.Glob(home + "/.config/oncelog/profiles/*")
	for _, name := range files {
		if info, err := os.Stat(name); err != nil || info.Mode() != 0o600 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
	if len(files) != 3 {
		t.Errorf("the directory has %q", files)
	}
}

func TestProfileKeepsOnlyTheConnectionOfAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	wd, _ := os.Getwd()
	const jaas = `m required password="username=\"x\" # 😀\\" username="alice";`
	writeFiles(t, map[string]string{
		"conf/client.properties": "\ufeffmetadata.broker.list = h:1\r\ngroup.id=g\r\nhunter2\r\n" +
			"security.protocol=SASL_SSL\nssl.truststore.location=ca.pem\nssl.ca.location=probe\n" +
			"ssl.keystore.location=key.p12\nssl.key.password=\\ a\\n b\\r\n" +
			"sasl.jaas.config=" + config.EscapeProperty(jaas),
		"conf/ca.pem": "", "conf/key.p12": "", "key.p12": "",
	})
	dir := profileDir(t.TempDir())
	values, omitted, err := importProfile("conf/client.properties")
	if err != nil || !reflect.DeepEqual(omitted, []string{"group.id"}) {
		t.Fatal(omitted, err)
	} else if err := dir.save("p", values); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"bootstrap.servers": "h:1", "security.protocol": "SASL_SSL", "sasl.jaas.config": jaas,
		"ssl.truststore.location": wd + "/conf/ca.pem", "ssl.keystore.location": wd + "/key.p12",
		"ssl.ca.location": "probe", "ssl.key.password": " a\n b\r",
	}
	if got, err := dir.read("p"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
	if user := summarizeProfile(dir, "p").User; user != "alice" {
		t.Errorf("the user is %q", user)
	}
}
