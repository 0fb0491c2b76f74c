package main

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/survey"
	"oncelog/survey/surveytest"
	"oncelog/tools"
)

// A terminalUser runs commands against a broker of its own.
type terminalUser struct {
	*testing.T
	*surveytest.Cluster
}

func newUser(t *testing.T, partitions int32, topics ...string) terminalUser {
	t.Parallel()
	c := surveytest.Start(t, "group.initial.rebalance.delay.ms=0")
	surveytest.NewTopics(t, c, partitions, topics...)
	return terminalUser{t, c}
}

// A job is a command that runs in the background.
type job struct {
	stdout, stderr testenv.LogBuffer
	code           chan int
}

func (u terminalUser) start(stdin io.Reader, line string) *job {
	j := &job{code: make(chan int, 1)}
	p := &process{stdin: stdin, stdout: &j.stdout, stderr: &j.stderr}
	go func() { j.code <- p.run(append(strings.Fields(line), "-b", u.Addrs[0])) }()
	u.Cleanup(func() {
		if notes := j.stderr.String(); u.Failed() && notes != "" {
			u.Logf("%s: %.500s", line, notes)
		}
	})
	return j
}

// run returns the output of a command that must end with code. Its notes must contain note.
func (u terminalUser) run(input, line string, code int, note string) string {
	u.Helper()
	return u.wait(u.start(strings.NewReader(input), line), code, note)
}

func (u terminalUser) wait(j *job, code int, note string) string {
	u.Helper()
	got := <-j.code
	if notes := j.stderr.String(); got != code || !strings.Contains(notes, note) ||
		note == "" && notes != "" {
		u.Errorf("exit code %d, want %d and %q in\n%s%.500s", got, code, note, notes, &j.stdout)
	}
	return j.stdout.String()
}

func (u terminalUser) prints(line, want string) {
	u.Helper()
	if got := u.run("", line, 0, ""); got != want {
		u.Errorf("%s prints\n%.1000s\nwant\n%.1000s", line, got, want)
	}
}

func (u terminalUser) await(output *testenv.LogBuffer, text string) {
	u.Helper()
	testenv.WaitFor(u.T, time.Minute, text, func() bool { return output.Count(text) > 0 })
}

func (u terminalUser) awaitEnd(topic string, end int64) {
	u.Helper()
	testenv.WaitFor(u.T, time.Minute, "the records", func() bool {
		spans, _ := survey.Spans(u.Context(), u.Cluster, survey.SpanQuery{Topics: []string{topic}})
		return len(spans) > 0 && spans[0].End == end
	})
}

func utf16Text(order binary.AppendByteOrder, s string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func TestProduceReadsFilesAsPeopleSaveThem(t *testing.T) {
	u := newUser(t, 1, "unused")
	const (
		clean = "é1\n😀 2 \n"
		lines = `{"value":"é1"}` + "\n" + `{"value":"😀 2 "}` + "\n"
	)
	forms := []struct {
		name string
		save func(string) string
		code int
		note string
	}{
		{"clean", func(s string) string { return s }, 0, ""},
		{"unended", func(s string) string { return strings.TrimSuffix(s, "\n") }, 0, ""},
		{"crlf", strings.NewReplacer("\n", "\r\n").Replace, 0, ""},
		{"cr", strings.NewReplacer("\n", "\r").Replace, 0, ""},
		{"crcrlf", strings.NewReplacer("\n", "\r\r\n").Replace, 0, ""},
		{"blank", strings.NewReplacer("\n", "\n\n \t\n").Replace, 0, ""},
		{"joined", strings.NewReplacer("\n", "\n\ufeff").Replace, 0, ""},
		{"dos", func(s string) string { return "\ufeff" + s + "\x1a" }, 0, ""},
		{"16le", func(s string) string { return utf16Text(binary.LittleEndian, "\ufeff"+s) }, 0,
			"UTF-16 by its byte order mark"},
		{"16be", func(s string) string { return utf16Text(binary.BigEndian, "\ufeff"+s) }, 0,
			"UTF-16 by its byte order mark"},
		{"16bare", func(s string) string { return utf16Text(binary.LittleEndian, s) }, 1,
			"line 1: it has NUL bytes"},
		{"16cut", func(s string) string { return utf16Text(binary.BigEndian, "\ufeff"+s)[:5] }, 1,
			"line 1: it is not valid UTF-16"},
		{"latin1", strings.NewReplacer("é", "\xe9").Replace, 1, "line 1: it is not UTF-8"},
		{"pretty", func(string) string { return "\n{\n  \"value\": 1\n}\n" }, 1,
			"line 2: it begins a JSON document"},
	}
	for _, form := range forms {
		for flag, text := range map[string]string{"": clean, "--json": lines} {
			topic := form.name + flag
			surveytest.NewTopics(t, u.Cluster, 1, topic)
			input := iotest.OneByteReader(strings.NewReader(form.save(text)))
			u.wait(u.start(input, "produce "+topic+" "+flag), form.code, form.note)
			u.prints("consume "+topic, map[int]string{0: clean}[form.code])
		}
	}
}

func TestProduceOptions(t *testing.T) {
	u := newUser(t, 3, "orders")
	for _, step := range []struct{ input, flags, summary, record string }{
		{"a\n\n", "--key 7 -H x=1 -H x=", "1 record to orders, partition 0, offset 0. Skipped 1 e",
			`"key":"7","value":"a","headers":[{"key":"x","value":"1"},{"key":"x","value":""}]}`},
		{"k\tv\tw", `--key-separator \t -p 0`, "offset 1.", `"key":"k","value":"v\tw"}`},
		{"\n\xff\r\n", "--raw -p 0", "2 records", `"key":null,"valueBase64":"/w0="}`},
		{"{\n}\n", "--whole -p 0 --compression zstd", "offset 4.", `"value":"{\n}\n"}`},
		{`{"key":"7","partition":9,"value":null}`, "--json -p any", `"orders": 1`, `"value":null}`},
	} {
		got := u.run(step.input, "produce orders "+step.flags, 0, "") +
			u.run("", "consume orders -p 0 --last 1 --json", 0, "")
		if !strings.Contains(got, step.summary) || !strings.HasSuffix(got, step.record+"\n") {
			t.Errorf("%s: %s", step.flags, got)
		}
	}
	u.run("a", "produce ordres", 1, "did you mean orders?")
	u.run("a", "produce orders -p 3", 1, "line 1: topic \"orders\" has no partition 3")
	u.run("a", "produce", 1, "name a topic")
	u.run("a", "produce orders --raw --json", 2, "--json and --raw exclude each other")
	u.run("a", "produce orders --timeout 5s", 2, "need --transaction")
	u.run("a", "produce orders --compression zip", 1, "is none of gzip")
	u.run("a:1\nb\nc:3", "produce orders --key-separator :", 1,
		`stopped after 1 record: line 2: the key separator ":" is missing`)
	u.run("{}\n{\n}", "produce orders", 1, "after 1 record: line 2: it begins a JSON document")
	u.run("code\n{\n}", "produce orders", 0, "")
	u.run(strings.Repeat("a", 16<<20+1), "produce orders", 1, "line 1 is longer than 16.0 MiB")
	if topics, err := survey.ListTopics(t.Context(), u.Cluster); err != nil || len(topics) != 1 {
		t.Errorf("%v, %v", topics, err)
	}
}

func TestTheSizeLimitAppliesAfterCompression(t *testing.T) {
	u := newUser(t, 1, "t")
	noise := func(size int) string {
		data := make([]byte, size*3/4)
		rand.Read(data)
		return base64.StdEncoding.EncodeToString(data) + "\n"
	}
	large := "[" + strings.Repeat(`{"status":"paid"},`, 12_000) + "0]\n"
	var small strings.Builder // Together these lines exceed the limit even after compression.
	for range 400 {
		small.WriteString(noise(1000))
	}
	// One line is half noise, so it fits only in a batch of its own.
	mixed := small.String() + large + noise(80_000) + noise(70_000)[:70_000] + large[:100_000] +
		"\n" + small.String() + large + large
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		for i, c := range []struct{ flags, input, want string }{
			{"--whole", large, large + "\n"}, {"--raw", mixed, mixed},
			{"--raw --transaction -k key -H a=b", mixed, mixed},
		} {
			topic := fmt.Sprint(codec, i)
			u.run("", "topic create "+topic+" -p 1 max.message.bytes=100000", 0, "")
			u.run(c.input, "produce "+topic+" --compression "+codec+" "+c.flags, 0, "")
			u.prints("consume "+topic, c.want)
		}
	}
	u.run(large, "produce gzip0", 1, "allows 100000; --compression may make it fit")
	u.run("a\n"+noise(200_000), "produce gzip0 --compression gzip", 1,
		"stopped after 1 record: line 2: after compression, the record needs")
}

func TestATransactionWithABadLineCommitsNothing(t *testing.T) {
	u := newUser(t, 1, "debits", "credits")
	settings := map[string]string{"cleanup.policy": "compact", "max.message.bytes": "1000"}
	if err := survey.CreateTopic(t.Context(), u.Cluster, "small", 1, 1, settings); err != nil {
		t.Fatal(err)
	}
	const good = `{"topic":"debits","value":1}` + "\n\n" + `{"topic":"credits","value":2}` + "\n"
	large := fmt.Sprintf(`{"topic":"small","key":1,"value":"%01000d"}`, 0)
	late := `{"topic":"debits","value":1,"time":"9000-01-01T00:00:00Z"}`
	for bad, note := range map[string]string{
		`{"topic":"credits","value":`:  "unexpected end of JSON",
		`{"topic":"credit","value":1}`: `there is no topic "credit", did you mean credits?`,
		`{"value":1}`:                  `the field "topic" is missing`,
		`{"topic":"small","value":1}`:  `topic "small" is compacted`,
		late:                           "the time is not between",
		large:                          "the record needs",
	} {
		j := u.start(strings.NewReader(good+bad+"\n"+good), "produce --transaction")
		u.wait(j, 1, "nothing was committed: line 4: "+note)
	}
	u.run(`{"topic":"debits","value":1,"time":"2200-01-01T00:00:00Z"}`, "produce --transaction", 1,
		"the batch that begins at line 1 has failed")
	u.run("{}\n{\"cut", "produce debits --transaction", 1, "committed: line 2: it begins a JSON")
	got := u.run(good, "produce --transaction", 0, "")
	if got != "Committed 2 records to credits, debits. Skipped 1 empty line.\n" {
		t.Error(got)
	}
	u.prints("consume debits", "1\n")
	u.prints("consume credits", "2\n")
}

func TestATransactionThatIsCutShortCommitsNothing(t *testing.T) {
	u := newUser(t, 1, "t")
	start := func(flags string, end int64) (*job, *io.PipeWriter) {
		r, w := io.Pipe()
		t.Cleanup(func() { w.Close() })
		j := u.start(r, "produce t --transaction --transactional-id me "+flags)
		fmt.Fprintln(w, "lost")
		u.awaitEnd("t", end)
		return j, w
	}
	j, input := start("", 1)
	input.CloseWithError(io.ErrUnexpectedEOF)
	u.wait(j, 1, "nothing was committed: unexpected EOF")

	j, input = start("", 3)
	u.run("kept", "produce t --transaction --transactional-id me", 0, "")
	input.Close()
	u.wait(j, 1, "the broker has aborted the transaction")

	r, w := io.Pipe()
	defer w.Close()
	j = u.start(r, "produce t --transaction --timeout 1s")
	fmt.Fprintln(w, "late")
	u.wait(j, 1, "nothing was committed: the transaction took longer than 1s")
	u.prints("consume t", "kept\n")
}

// An emptiedListener adds the log start 2 to INVALID_PRODUCER_EPOCH. A broker does that if the
// marker arrives between the verification and the append, in a partition that is empty.
type emptiedListener struct{ net.Listener }

type emptiedConn struct{ net.Conn }

func (l emptiedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return emptiedConn{conn}, err
}

func (c emptiedConn) Write(p []byte) (int, error) {
	fenced := "\x00\x2f" + strings.Repeat("\xff", 16)
	return c.Conn.Write(bytes.Replace(p, []byte(fenced+strings.Repeat("\xff", 8)),
		binary.BigEndian.AppendUint64([]byte(fenced), 2), 1))
}

// Before v1.22.4, franz-go goes on with a new epoch if a partition has lost all that the producer
// wrote to it.
func TestAnAbortedTransactionIsNotCommittedInPart(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	u := terminalUser{T: t, Cluster: surveytest.StartOn(t, emptiedListener{socket})}
	surveytest.NewTopics(t, u.Cluster, 1, "t")
	r, w := io.Pipe()
	defer w.Close()
	j := u.start(r, "produce t --transaction --transactional-id me")
	fmt.Fprintln(w, "first")
	u.awaitEnd("t", 1)
	listed, err := (&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"me"}}).
		RequestWith(t.Context(), survey.At(u.Cluster, survey.AnyNode))
	if err != nil {
		t.Fatal(err)
	}
	open := listed.TransactionStates[0]
	_, err = (&kmsg.EndTxnRequest{ // as its timeout would
		Version: 5, TransactionalID: "me", ProducerID: open.ProducerID,
		ProducerEpoch: open.ProducerEpoch,
	}).RequestWith(t.Context(), survey.At(u.Cluster, survey.AnyNode))
	if err != nil {
		t.Fatal(err)
	}
	u.awaitEnd("t", 2)
	fmt.Fprintln(w, "second")
	w.Close()
	u.wait(j, 1, "the broker has aborted the transaction")
	u.prints("consume t", "")
}

// A lossyListener calls lose and hangs up instead of sending the first response to EndTxn.
type lossyListener struct {
	net.Listener
	lost atomic.Bool
	lose func()
}

type lossyConn struct {
	net.Conn
	l      *lossyListener
	doomed atomic.Bool
}

func (l *lossyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &lossyConn{Conn: conn, l: l}, err
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 6 && kmsg.Key(binary.BigEndian.Uint16(p[4:])) == kmsg.EndTxn && !c.l.lost.Swap(true) {
		c.doomed.Store(true)
	}
	return n, err
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if c.doomed.Swap(false) {
		c.l.lose()
		c.Close()
	}
	return c.Conn.Write(p)
}

func TestACommitWhoseResponseIsLostIsNotCalledAborted(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const line = "produce t --transaction --transactional-id me"
	l := &lossyListener{Listener: socket}
	u := terminalUser{T: t}
	l.lose = func() { u.run("second", line, 0, "") }
	u.Cluster = surveytest.StartOn(t, l)
	surveytest.NewTopics(t, u.Cluster, 1, "t")
	u.run("first", line, 1, "the commit was not confirmed")
	u.prints("consume t", "first\nsecond\n")
}

func TestProduceTakesBackWhatConsumePrints(t *testing.T) {
	u := newUser(t, 2, "from", "to", "detected")
	var input string
	for i, fields := range []string{
		`"key":null,"value":{"a": [1.50, "é"]}`, `"key":"","value":""`, `"key":"k","value":null`,
		`"keyBase64":"AP8=","value":{"1":150},"valueBase64":"CJYB"`, `"key":null,"value":"{\n}"`,
		`"key":null,"value":"\u001b[2J","headers":[{"key":"a","value":null},` +
			`{"key":"a","valueBase64":"/w=="},{"keyBase64":"/w==","value":""}]`,
	} {
		input += fmt.Sprintf(`{"topic":"from","partition":1,"offset":%d,"time":%q,%s}`+"\n",
			i, "2001-02-03T04:05:06.007Z", fields)
	}
	u.run(input, "produce", 0, "Only the Base64 is sent")
	u.run(input, "produce to --json", 0, "Only the Base64 is sent")
	u.run(input, "produce detected", 0, "The lines are records")
	for _, topic := range []string{"from", "to", "detected"} {
		want := strings.ReplaceAll(input, `"from"`, `"`+topic+`"`)
		for _, flag := range []string{"", "--uncommitted"} {
			if got := u.run("", "consume --json "+topic+" "+flag, 0, "Protobuf"); got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		}
	}
}

func TestBenchLeavesNothingBehind(t *testing.T) {
	u := newUser(t, 1, "taken")
	var result struct{ Loads []tools.BenchLoad }
	out := u.run("", "bench --duration 20ms --megabytes 1 --json", 0, "end-to-end: done")
	if err := json.Unmarshal([]byte(out), &result); err != nil || len(result.Loads) != 5 {
		t.Fatalf("%v\n%s", err, out)
	}
	for i, l := range result.Loads {
		if l.Count < 1 || l.Count > 1000 || l.PerSecond <= 0 || l.P50Millis > 0 != (i > 1) {
			t.Errorf("%+v", l)
		}
	}
	u.run("", "bench --topic taken", 1, "already exists")
	topics, _ := survey.ListTopics(t.Context(), u.Cluster)
	for _, topic := range topics {
		if !topic.Internal && topic.Name != "taken" {
			t.Errorf("%s remains", topic.Name)
		}
	}
	u.prints("consume taken", "")
}

func TestBenchStaysWithinTheDiskBudget(t *testing.T) {
	t.Parallel()
	u := terminalUser{t, surveytest.Start(t, "log.disk.budget=100MiB")}
	u.run("", "bench --duration 20ms", 0, "because a disk has little room")
}

func TestErrorsNameTheMissingRight(t *testing.T) {
	t.Parallel()
	u := terminalUser{t, surveytest.Start(t, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")}
	surveytest.NewTopics(t, u.Cluster, 1, "open", "closed")
	req := kmsg.CreateACLsRequest{Version: 3}
	for _, kind := range []kmsg.ACLResourceType{
		kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup,
	} {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kind, ResourceName: "closed", Principal: "User:*", Host: "*",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Operation:           kmsg.ACLOperationDescribe,
			PermissionType:      kmsg.ACLPermissionTypeAllow,
		})
	}
	u.run("a", "produce closed", 0, "")
	if _, err := u.Request(t.Context(), 1, &req); err != nil {
		t.Fatal(err)
	}
	u.run("a", "produce closed", 1, `this user may not write to topic "closed"`)
	u.run(strings.Repeat("a", 2<<20), "produce closed", 1, "without the right describe-configs")
	u.run("", "consume closed", 1, `this user may not read topic "closed"`)
	u.run("", "consume open -g closed", 1, `this user may not read in the group "closed"`)
}
