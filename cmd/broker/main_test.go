package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] == decoderCommand {
		main()
	}
	goleak.VerifyTestMain(m)
}

func execute(t *testing.T, env []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	p := &process{
		env: env, stdin: strings.NewReader("num.partitions=3"), stdout: &out,
		stderr: &errs,
	}
	code = p.run(args)
	return code, out.String(), errs.String()
}

// In commandLineTests, FILE stands for a file with an invalid setting. stdout and stderr are
// expected substrings.
var commandLineTests = []struct {
	args   string
	env    []string
	code   int
	stdout string
	stderr string
}{
	{args: "--help", stdout: "oncelog serve|config|health"},
	{args: "serve --help", stdout: "--set key=value"},
	{args: "help", stdout: "oncelog --version"},
	{args: "--version", stdout: "oncelog "},
	{args: "version", stdout: "oncelog "},
	{args: "bogus", code: 2, stderr: `unknown command "bogus"`},
	{args: "cluster state", code: 2, stderr: `unexpected "state"`},
	{args: "help all", stdout: "oncelog secure renew"},
	{args: "-b host:1", code: 2, stderr: "needs a command"},
	{args: "topic craete", code: 2, stderr: "did you mean topic create?"},
	{args: "version --json", stdout: `"dataFormat": 10`},
	{args: "config check - --json", stdout: `"key": "num.partitions"`},
	{args: "cluster replace three", code: 2, stderr: `"three" is not a node id`},
	{args: "cluster --set listeners=PLAINTEXT://:0", code: 1, stderr: "pass --bootstrap-server"},
	{args: "--bogus", code: 2, stderr: "-bogus"},
	{args: "serve file extra", code: 2, stderr: `unexpected argument "extra"`},
	{args: "--set num.partitions", code: 2, stderr: "not key=value"},
	{args: "--log-level loud", code: 2, stderr: `log level "loud"`},
	{
		env: []string{"ONCELOG_LOG_FORMAT=xml"}, code: 2,
		stderr: `log format "xml" is not one of text, json`,
	},
	{args: "--set num.partitions=zero", code: 1, stderr: "num.partitions=zero"},
	{env: []string{"KAFKA_NUM_PARTITIONS=zero"}, code: 1, stderr: "num.partitions=zero"},
	{args: "--config FILE", code: 1, stderr: "num.partitions=zero"},
	{args: "--config /does/not/exist", code: 1, stderr: "/does/not/exist"},
	{
		args: "--set authorizer.class.name=com.example.Authorizer",
		code: 1, stderr: "authorizer.class.name",
	},
	{args: "--set listeners=SASL_PLAINTEXT://127.0.0.1:0", code: 1, stderr: "SASL_PLAINTEXT"},
	{
		args: "--set remote.log.storage.system.enable=true", code: 1,
		stderr: "remote.log.storage.system.enable",
	},
	{args: "FILE --override num.partitions=0", code: 1, stderr: "num.partitions=0"},
	{args: "config check FILE", code: 1, stderr: "line 1: num.partitions=zero"},
	{args: "config check -", stdout: "num.partitions=3", stderr: "log.dirs is not set"},
	{args: "config check - --set num.partition=1", stderr: "did you mean num.partitions?"},
	{args: "config check --set min.insync.replicas=2", stdout: "capped for a single node from 2"},
	{args: "config check --set authorizer.class.name=x.SSL", code: 1, stderr: "SSL"},
	{args: "config check --set listeners=SSL://:0", code: 1, stderr: "needs a key"},
	{args: "config check --set listeners=SASL_PLAINTEXT://:0", code: 1, stderr: "GSSAPI"},
	{args: "config get log.dirs - --set log.dir=/d", stdout: "/d\n"},
	{args: "config get ssl.key.password --set ssl.key.password=x", stdout: "[hidden]"},
	{args: "config get num.partition", code: 2, stderr: "did you mean num.partitions?"},
	{args: "config chek", code: 2, stderr: "did you mean config check?"},
	{args: "helth", code: 2, stderr: "did you mean health?"},
	{args: "help helth", code: 2, stderr: "did you mean health?"},
	{args: "check --lve", code: 2, stderr: "did you mean --live?"},
	{args: "dump -- -a.log -b.log", code: 1, stderr: "-a.log"},
	{args: "version", stdout: "formats:"},
	{args: "secure clsoe", code: 2, stderr: "use status, apply"},
	{args: "secure --set log.dirs=d status", code: 2, stderr: "before any flag"},
	{args: "secure .", code: 2, stderr: "--set log.dirs=."},
	{args: "user delete alice", code: 2, stderr: "user remove"},
	{args: "deny alice read write orders", code: 2, stderr: "alice read,write orders"},
	{args: "user add alice secret", code: 2, stderr: "--password-stdin"},
	{args: "allow alice raed orders", code: 2, stderr: `"raed" is not an action on a topic`},
	{args: "user list --set log.dirs=/does/not/exist", code: 1, stderr: "is not secured"},
	{args: "health a b", code: 2, stderr: "at most one URL"},
}

// An invalid command line produces a one-line error and a non-zero exit code.
func TestCommandLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("num.partitions=zero\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, test := range commandLineTests {
		args := strings.Fields(strings.ReplaceAll(test.args, "FILE", file))
		code, stdout, stderr := execute(t, test.env, args...)
		if code != test.code || !strings.Contains(stdout, test.stdout) ||
			!strings.Contains(stderr, test.stderr) {
			t.Errorf("%q %v: code %d\n%s%s", test.args, test.env, code, stdout, stderr)
		}
		if code != 0 && strings.Count(stderr, "\n") != 1 {
			t.Errorf("%q %v: not one line:\n%s", test.args, test.env, stderr)
		}
	}
}

func TestToolsSuggestOptions(t *testing.T) {
	code, _, stderr := execute(t, nil, "kafka-topics", "--lsit")
	if code != 1 || !strings.Contains(stderr, "did you mean --list?") {
		t.Errorf("code %d: %s", code, stderr)
	}
}

func TestHealth(t *testing.T) {
	status := http.StatusOK
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(status)
		w.Write([]byte(r.URL.Path))
	}))
	defer s.Close()
	defer http.DefaultClient.CloseIdleConnections()
	paths := map[string]string{
		s.URL: "/readyz", s.URL + "/healthz": "/healthz",
		strings.TrimPrefix(s.URL, "http://"): "/readyz",
	}
	for url, path := range paths {
		code, stdout, stderr := execute(t, nil, "health", url)
		if code != 0 || stdout != path+"\n" {
			t.Errorf("%s: code %d %s%s", url, code, stdout, stderr)
		}
	}
	status = http.StatusServiceUnavailable
	code, _, stderr := execute(t, nil, "health", s.URL)
	if code != 1 || !strings.Contains(stderr, "503") {
		t.Errorf("code %d %s", code, stderr)
	}
}

func TestHealthFailsWithoutResponse(t *testing.T) {
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	defer broken.Close()
	code, _, stderr := execute(t, nil, "health", broken.URL)
	if code != 1 || !strings.Contains(stderr, "not healthy") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("code %d: %s", code, stderr)
	}
}

func TestInstalledNames(t *testing.T) {
	for path, want := range map[string]bool{
		"/usr/bin/oncelog": true, "bin/kafka-storage.sh": true, "/broker": false,
		"./renamed": false,
	} {
		if got := isInstalledName(path); got != want {
			t.Errorf("%s: %t, want %t", path, got, want)
		}
	}
}

func TestErrorsQuoteAPathUnchanged(t *testing.T) {
	const path = "my broker config.properties"
	var out strings.Builder
	p := &process{installed: true, stdout: &out, stderr: &out}
	if code := p.run([]string{"config", "check", path}); code != 1 ||
		!strings.Contains(out.String(), path) {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
