package tools

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"oncelog/internal/kclient"
	"oncelog/internal/lines"
)

// run runs a tool with a context that has ended, so that it opens no connection.
func run(t *testing.T, args ...string) (code int, stdout, stderr string) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, errOut strings.Builder
	code = Run(ctx, args[0], args[1:], strings.NewReader(""), &out, &errOut)
	return code, out.String(), errOut.String()
}

func TestHelpFitsEightyColumns(t *testing.T) {
	for _, name := range Names() {
		code, help, _ := run(t, name, "--help")
		if code != 0 || !strings.Contains(help, name) {
			t.Errorf("%s: exit code %d, help %q", name, code, help)
		}
		for line := range strings.SplitSeq(help, "\n") {
			if len(line) > 80 {
				t.Errorf("%s: too long: %s", name, line)
			}
		}
	}
}

func TestUsageErrorsAreReportedBeforeConnecting(t *testing.T) {
	t.Chdir(t.TempDir())
	err := os.WriteFile("sasl", []byte("\ufeffsecurity.protocol = SASL_SSL\r\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	const consumer = "kafka-console-consumer --topic t "
	const producer = "kafka-console-producer --topic t "
	const reset = "kafka-consumer-groups --reset-offsets --group g --all-topics "
	for _, test := range [][2]string{
		{"kafka-topics --list --command-config sasl", "sasl.mechanism must be"},
		{"kafka-topics --list --command-config missing", "open missing"},
		{"kafka-topics --list=yes", "list does not take"},
		{"kafka-topics --create --topic a --topic b", "multiple arguments for option topic"},
		{"kafka-topics --create --topic a --partitions 4294967297", "of option partitions"},
		{"kafka-metadata-quorum add-controller", "add-controller"},
		{"kafka-leader-election --election-type best --all-topic-partitions", "'best'"},
		{"kafka-leader-election --election-type unclean", "One and only one"},
		{"kafka-leader-election --election-type preferred --topic t", "[partition]"},
		{"kafka-leader-election --election-type preferred --path-to-json-file sasl", "not valid"},
		{"kafka-cluster cluster-id --bootstrap-controller x", "bootstrap-controller"},
		{"kafka-configs --describe --broker one", "integer broker id"},
		{"kafka-configs --alter --broker= --add-config a=b", "cannot be empty"},
		{"kafka-configs --alter --user u --add-config SCRAM-SHA-256=[iterations=1,password=p]",
			"iterations"},
		{"kafka-get-offsets --partitions 1,x", "'x'"},
		{"cub sr-ready host 1 1", "sr-ready"},
		{"cub kafka-ready 1 1 -s TLS", "security.protocol=TLS"},
		{producer + "--broker-list x", "use --bootstrap-server"},
		{producer + "--producer.config sasl", "sasl.mechanism"},
		{producer + "--compression-codec brotli", "brotli"},
		{producer + "--producer-property transactional.id=x", "transactional.id"},
		{consumer + "--consumer.config sasl", "sasl.mechanism"},
		{consumer + "--formatter my.Formatter", "my.Formatter"},
		{consumer + "--value-deserializer my.Avro", "my.Avro"},
		{consumer + "--group g --command-property group.protocol=share", "group.protocol"},
		{consumer + "--group g --command-property group.remote.assignor=range", "cannot be set"},
		{consumer + "--group g --command-property group.protocol=consumer " +
			"--command-property session.timeout.ms=9000", "session.timeout.ms cannot be set"},
		{reset + "--to-earliest --to-latest", "to-latest"},
		{reset + "--by-duration PT", "PnDTnHnMnS"},
	} {
		code, stdout, stderr := run(t, strings.Fields(test[0]+" --bootstrap-server 127.0.0.1:0")...)
		if code != 1 || stdout != "" || !strings.Contains(stderr, test[1]) {
			t.Errorf("%s: exit code %d, output %q, error %q; want %q",
				test[0], code, stdout, stderr, test[1])
		}
	}
}

func TestUnusedPropertiesAreNamedWithoutValues(t *testing.T) {
	_, _, stderr := run(t, "kafka-console-consumer", "--topic=t", "--bootstrap-server=127.0.0.1:0",
		"--command-property=ssl.key.password=secret", "--command-property=secret==")
	if !strings.Contains(stderr, "ssl.key.password") || strings.Contains(stderr, "secret") {
		t.Error(stderr)
	}
}

func TestLoginFilesAsPeopleSaveThem(t *testing.T) {
	t.Chdir(t.TempDir())
	const text = "\ufeffsecurity.protocol=SASL_PLAINTEXT\r\nsasl.mechanism=PLAIN \r\n"
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	if err := os.WriteFile("wide", wide, 0o600); err != nil {
		t.Fatal(err)
	}
	c := &command{options: options{given: []option{{"command-config", "wide"}}}}
	if got := c.properties("command-config", "").Family("sasl."); got["sasl.mechanism"] != "PLAIN" {
		t.Errorf("got %q", got)
	}
	t.Setenv("KAFKA_OPTS", `-Djava.security.auth.login.config="my jaas" -Xmx1g`)
	p := c.properties("command-config", "")
	p.Login()
	if p.Err == nil || !strings.Contains(p.Err.Error(), "open my jaas:") {
		t.Error(p.Err)
	}
}

func TestResetFilesAsPeopleSaveThem(t *testing.T) {
	t.Chdir(t.TempDir())
	const text = "\ufeffg,t,0,7\r\n\r\n"
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	for _, raw := range [][]byte{[]byte(text), wide} {
		if err := os.WriteFile("plan", raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readResetFile("plan", "g"); got[kclient.PartitionOf("t", 0)] != 7 {
			t.Errorf("%q: got %v, %v", raw, got, err)
		}
	}
}

func TestLoginIsSuggestedIfTheBrokerHangsUp(t *testing.T) {
	near, far := net.Pipe()
	far.Close()
	_, err := new(kclient.Client).Open(t.Context(), near, "pipe")
	if err == nil || !strings.Contains(err.Error(), "--command-config") {
		t.Error(err)
	}
}

func TestResetTime(t *testing.T) {
	for given, want := range map[option]int64{
		{"by-duration", "P1DT1H1M1.5S"}:                  100_000_000 - 90_061_500,
		{"by-duration", "P99999999999999999999D"}:        0,
		{"to-datetime", "1970-01-01T02:00:00.250"}:       7_200_250,
		{"to-datetime", "1970-01-01T02:00:00.250+01:00"}: 3_600_250,
	} {
		c := &command{options: options{given: []option{given}}}
		if got, err := resetTime(c, time.UnixMilli(100_000_000)); got != want || err != nil {
			t.Errorf("%v: got %d, %v; want %d", given, got, err, want)
		}
	}
}

// readLines agrees with bufio.Scanner however the input is split, and every line can be parsed.
func FuzzReadLines(f *testing.F) {
	f.Add("h:1,i\tk\tv\r\n\n\t\t\nlast", uint8(10))
	f.Fuzz(func(t *testing.T, text string, at uint8) {
		var got, want []string
		scanner := bufio.NewScanner(strings.NewReader(
			strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)))
		for scanner.Buffer(nil, len(text)+1); scanner.Scan(); {
			want = append(want, scanner.Text())
		}
		cut := min(int(at), len(text))
		input := io.MultiReader(strings.NewReader(text[:cut]), strings.NewReader(text[cut:]))
		parser := newLineParser(&kclient.Properties{
			Values: map[string]string{
				"parse.key": "true", "parse.headers": "true", "ignore.error": "true",
			},
		})
		err := lines.Read(t.Context(), input, lines.AnyEnd, len(text), func(line []byte) error {
			got = append(got, string(line))
			_, err := parser.parse(line)
			return err
		}, func() error { return nil })
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	})
}
