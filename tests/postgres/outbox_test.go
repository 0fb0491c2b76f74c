//go:build postgres

package postgres

import (
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/testbroker"
	"oncelog/tests/brokertest"
)

func TestRowsBecomeRecords(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 8)
	s.exec(`INSERT INTO outbox (topic, key, value, partition, headers) VALUES
		($1, 'abc', 'größe', NULL, NULL), ($1, '', '', 3, '{}'), ($1, 'k', NULL, 3, '{"id": "x"}'),
		($1, NULL, 'a\b', 3, '{"b": null, "a": "\"", "c": [1], "d": ""}')`, topic)
	s.exec(`UPDATE outbox SET created_at = '2000-01-01 00:00:01.5Z'`)
	relay := s.launch()
	var got []string
	digest := regexp.MustCompile(`outbox\.[0-9a-f]{8}:`)
	for _, r := range s.read(topic, 4) {
		text := fmt.Sprintf("%d %#v %#v", r.Partition, pointer(r.Key), pointer(r.Value))
		for _, h := range r.Headers {
			text += fmt.Sprintf(" %s=%#v", h.Key, pointer(h.Value))
		}
		got = append(got, digest.ReplaceAllString(text, "T:"))
	}
	want := []string{ // the Java client's hash of "abc" is 479470107
		`3 "abc" "größe" id="1" outbox.row="T:1:1500000"`,
		`3 "" "" id="2" outbox.row="T:2:1500000"`,
		`3 "k" <nil> id="x" outbox.row="T:3:1500000"`,
		`3 <nil> "a\\b" id="4" a="\"" b=<nil> c="[1]" d="" outbox.row="T:4:1500000"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("the records are\n%s", strings.Join(got, "\n"))
	}
	s.awaitRows(0)
	relay.stop()
}

func pointer(b []byte) any {
	if b == nil {
		return nil
	}
	return string(b)
}

func TestNamesAreIdentifiers(t *testing.T) {
	s := newSite(t)
	topic := s.createTopic("orders", 1)
	s.exec(`CREATE TABLE victim (); CREATE SCHEMA "My %s"`)
	args := []string{
		"--table", `My %s.x"; DROP TABLE victim; --`, "--column", "id=select", "--column",
		"value=a\"\nb", "--column", "key=t", "--column", "created_at=$1",
	}
	s.createOutbox(args...)
	const table = `"My %s"."x""; DROP TABLE victim; --"`
	s.exec(`ALTER TABLE ` + table + ` DROP headers, DROP partition, ALTER "select" TYPE integer,
		ALTER "a""` + "\n" + `b" TYPE bytea USING '', ALTER t TYPE jsonb USING '1'`)
	s.exec(`INSERT INTO `+table+` VALUES (DEFAULT, 'infinity', $1, '{"a":1}', '\x00ff')`, topic)
	if out := s.run(1, append([]string{"status"}, args...)...); !strings.Contains(out, "1 row.") {
		t.Error(out)
	}
	s.launch(append(args, "--database", s.url)...)
	if r := s.read(topic, 1)[0]; string(r.Key) != `{"a": 1}` || string(r.Value) != "\x00\xff" {
		t.Errorf("the record is %q: %q", r.Key, r.Value)
	}
	s.exec(`SELECT FROM victim`)
}

func TestRowThatCommitsLateIsSent(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.launch()
	tx, err := s.Begin()
	must(t, err)
	_, err = tx.Exec(`INSERT INTO outbox (topic, value) VALUES ($1, 'first')`, topic)
	must(t, err)
	s.insert(topic, "second")
	s.awaitRows(0)
	must(t, tx.Commit())
	s.expect(topic, "second first")
}

// Each bad row is named, and holds up exactly the later rows of its topic until its statement has
// run.
func TestBadRowWaitsForItsFix(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	s.exec(`ALTER TABLE outbox DROP CONSTRAINT outbox_headers_check`)
	topic := s.createTopic("orders", 1, "max.message.bytes=10000")
	compacted := s.createTopic("keyed", 1, "cleanup.policy=compact")
	relay := s.launch()
	want := ""
	relay.await("Relaying")
	for i, c := range []struct{ topic, rest, problem, value string }{
		{topic + "s", "NULL, NULL", `no topic .* did you mean`, "bad"},
		{"a b\x1b[2J", "NULL, NULL", `no topic "a b\\x1b\[2J"`, "bad"},
		{"outbox.receipts", "NULL, NULL", "the relay's receipts", "bad"},
		{"__transaction_state", "NULL, NULL", "is internal", "bad"},
		{topic, "1, NULL", `no partition "1"`, "bad"},
		{topic, "NULL, '[1]'", "not a JSON object", "bad"},
		{topic, "NULL, NULL", "needs 10... bytes", strings.Repeat("x", 9990)},
		{topic, "NULL, NULL", "limit of 16", strings.Repeat("x", 30<<20)},
		{compacted, "NULL, NULL", "needs a key", ""},
	} {
		key := map[bool]string{true: "NULL", false: "'k'"}[c.topic == compacted]
		s.exec(`INSERT INTO outbox (topic, key, value, partition, headers) VALUES
			($1, 'k', 'before', NULL, NULL), ($2, `+key+`, $3, `+c.rest+`),
			($1, 'k', 'after', NULL, NULL)`, topic, c.topic, c.value)
		fixes := relay.await(fmt.Sprintf(`Row %d holds up .*%s.* To correct the row: (.*) `+
			`To discard it: (.*)`, 3*i+2, c.problem))
		if c.topic == topic {
			s.awaitRows(2)
			want += " before bad after"
		} else {
			s.awaitRows(1)
			want += " before after" + map[bool]string{false: " bad"}[c.topic == compacted]
		}
		if c.topic == compacted {
			s.exec(fixes[2])
		} else {
			s.exec(strings.NewReplacer("TOPIC", topic, "VALUE", "bad").Replace(fixes[1]))
		}
		s.awaitRows(0)
	}
	s.expect(topic, want[1:])
}

func TestSetupErrorNamesItsFix(t *testing.T) {
	s := newSite(t)
	if out := s.run(1); !strings.Contains(out, "--print-table") {
		t.Error(out)
	}
	s.exec(`CREATE USER "Relay"; CREATE SCHEMA s; CREATE UNLOGGED TABLE s.o (
		id bigint GENERATED ALWAYS AS IDENTITY (CACHE 20), created_at timestamp, value jsonb);
		ALTER TABLE s.o ENABLE ROW LEVEL SECURITY`)
	args := []string{"--table", "s.o", "--database", "user=Relay"}
	for _, problem := range []string{
		"cannot be inspected", "loses its rows", "may hide rows", "not accessible", "unique index",
		"out of order", "allows NULL", "no column topic",
	} {
		out := s.run(1, args...)
		if !strings.Contains(out, problem) {
			t.Fatalf("want %s: %s", problem, out)
		}
		s.exec(regexp.MustCompile(`(ALTER|CREATE|GRANT) .*;`).FindString(out))
	}
	receipts := s.createTopic("receipts", 1)
	if out := s.run(1, append(args, "--receipts-topic", receipts)...); !strings.Contains(out,
		"cleanup.policy=compact") {
		t.Error(out)
	}
	s.exec(`ALTER TABLE s.o ALTER id DROP IDENTITY`)
	if out := s.run(1, args...); !strings.Contains(out, "cannot use id bigint") {
		t.Error(out)
	}
	s.exec(`CREATE SEQUENCE s.ids CACHE 2; ALTER TABLE s.o ALTER id SET DEFAULT nextval('s.ids')`)
	s.exec(regexp.MustCompile(`ALTER SEQUENCE .*`).FindString(s.run(1, args...)))
	topic := s.createTopic("orders", 1)
	s.exec(`INSERT INTO s.o (topic, created_at) VALUES ($1, now())`, topic)
	s.launch("--table", "s.o", "--database", "user=Relay keepalives=1")
	testenv.WaitFor(t, patience, "the deletion",
		func() bool { return s.number(`SELECT count(*) FROM s.o`) == 0 })
	s.run(1, "--database", "dbname=missing")
	for _, url := range []string{
		"postgres://u:XX%XX@/d", "postgres://u:XX/XX@localhost/d", "postgres://u:XX@XX@localhost/d",
		"password=XX XX port=1", "port=x password='XX XX'", "postgresql+psycopg://u:XX@/d?a=b",
	} {
		if out := s.run(2, "--database", url); strings.Contains(out, "XX") {
			t.Error(out)
		}
	}
}

func TestReceiptOutlivesItsRelay(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.exec(`CREATE RULE keep AS ON DELETE TO outbox WHERE old.value = 'b' DO INSTEAD NOTHING`)
	s.insert(topic, "a", "b")
	relay := s.launch()
	relay.await("DELETE has left it")
	relay.kill()
	s.exec(`DROP RULE keep ON outbox`)
	s.insert(topic, "c")

	// Another table's receipts hide this one's at the end of the topic.
	s.createOutbox("--table", "other")
	other := s.launch("--table", "other")
	otherTopic := s.createTopic("other", 1)
	for n := 1; n <= 12; n++ {
		s.exec(`INSERT INTO other (topic) VALUES ($1)`, otherTopic)
		s.read(otherTopic, n)
	}
	other.stop()
	relay = s.launch()
	s.awaitRows(0)
	relay.stop()

	s.exec(`TRUNCATE outbox RESTART IDENTITY`) // the last receipt has the id 3
	s.insert(topic, "d", "e", "f")
	s.launch()
	s.expect(topic, "a b c d e f")
}

func TestUnreadableRowIsNamed(t *testing.T) {
	s := newSite(t)
	topic := s.createTopic("orders", 1)
	s.exec(`CREATE DATABASE old ENCODING WIN1252 LOCALE 'C' TEMPLATE template0`)
	old, err := sql.Open("pgx", s.url+"&dbname=old&client_encoding=UTF8")
	must(t, err)
	defer old.Close()
	_, err = old.Exec(s.run(0, "--print-table") + `INSERT INTO outbox (topic, value)
		SELECT '` + topic + `', unnest(ARRAY['€', chr(129), 'c'])`)
	must(t, err)
	_, err = old.Exec(s.launch("--database", "dbname=old").await(`Row 2 .*(DELETE.*)`)[1])
	must(t, err)
	if r := s.read(topic, 2); string(r[0].Value) != "€" || string(r[1].Value) != "c" {
		t.Errorf("the values are %q and %q", r[0].Value, r[1].Value)
	}
}

func TestUnreadableTopicHoldsUpNoOther(t *testing.T) {
	s := newSite(t)
	topic := s.createTopic("orders", 1)
	s.exec(`CREATE DATABASE old ENCODING WIN1252 LOCALE 'C' TEMPLATE template0`)
	old, err := sql.Open("pgx", s.url+"&dbname=old&client_encoding=UTF8")
	must(t, err)
	defer old.Close()
	_, err = old.Exec(s.run(0, "--print-table") + `INSERT INTO outbox (topic, value)
		VALUES (chr(129), 'bad'), ('` + topic + `', 'good')`)
	must(t, err)
	s.launch("--database", "dbname=old").await(`Row 1 holds up the later rows of its topic`)
	if value := s.read(topic, 1)[0].Value; string(value) != "good" {
		t.Errorf("the value is %q", value)
	}
}

func TestFrozenRelayIsReplacedAndFenced(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	first := s.launch()
	first.await("Relaying")
	second := s.launch()
	second.await("Standing by")
	s.insert(topic, "a")
	first.signal(syscall.SIGSTOP)
	s.insert(topic, "b")
	second.await("Relaying") // once the database has ended the idle session
	s.insert(topic, "c")
	first.signal(syscall.SIGCONT)
	first.await("Standing by")
	second.stop()
	s.expect(topic, "a b c")
}

func TestReadOnlyServerIsNotRelayed(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	s.exec(`ALTER DATABASE postgres SET default_transaction_read_only = on`)
	s.launch().await("Trying again.*read only")
}

func TestBacklogIsVisibleWhileTheBrokersAreDown(t *testing.T) {
	brokertest.NeedOwn(t)
	t.Parallel()
	broker := brokertest.Start(t)
	s := &site{server: startServer(t), brokers: []string{broker.Addr()}}
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	url := s.launch("--metrics", "127.0.0.1:0").await(`(http\S+)\.\n(?s:.*)Relaying`)[1]
	check := func(text string, want ...string) {
		t.Helper()
		for _, line := range want {
			if !regexp.MustCompile(`(?m)` + line + `$`).MatchString(text) {
				t.Errorf("%s is missing in\n%s", line, text)
			}
		}
	}
	scrape := func() string {
		resp, err := http.Get(url)
		must(t, err)
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return string(text)
	}
	s.insert(topic, "a")
	s.awaitRows(0)
	check(scrape(), "relayed_rows_total 1", "outbox_active 1", "backlog_rows 0", "age_seconds 0")
	for _, file := range []string{"packaging/alerts.yaml", "docs/databases-reference.md"} {
		text, err := os.ReadFile("../../" + file)
		must(t, err)
		for _, name := range regexp.MustCompile(`oncelog_outbox_\w+`).FindAll(text, -1) {
			check(scrape(), "^"+string(name)+` \S+`)
		}
	}
	check(s.run(0, "status"), "The table is empty. A relay is running.")
	broker.Kill()
	s.exec(`INSERT INTO outbox (topic, value, created_at) VALUES ($1, 'b', now() - interval '1h'),
		($1, 'c', DEFAULT)`, topic)
	check(scrape(), "backlog_rows 2", `age_seconds 36\d\d\S*`, "database_up 1")
	check(s.run(1, "status", "--json"), `"rows": 2,`, `"firstId": 2,`)
	broker.Restart()
	s.expect(topic, "a b c")
	s.crash()
	check(scrape(), "database_up 0")
}

func TestSecuredBrokerNamesMissingRights(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s.createOutbox()
	open := s.createTopic("open", 1)
	closed := s.createTopic("closed", 1)
	allow := func(operation string, resource ...string) {
		out, err := s.oncelog(append([]string{"kafka-acls", "--add", "--allow-principal",
			"User:ANONYMOUS", "--operation", operation}, resource...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s", out)
		}
	}
	allow("Describe", "--transactional-id", "*")
	if out := s.run(1); !strings.Contains(out, "right write on the transactional id") {
		t.Error(out)
	}
	allow("Write", "--transactional-id", "outbox-", "--resource-pattern-type", "prefixed")
	allow("Read", "--topic", closed)
	s.insert(open, strings.Fields("a b c d e")...)
	s.insert(closed, "x")
	s.insert(open, "f")
	s.createOutbox("--dead-letters")
	s.launch("--dead-letters").await("Row 6 holds up .* may not write to topic[^;]*;\n")
	s.awaitRows(1)
	allow("Write", "--topic", closed)
	s.expect(open, "a b c d e f")
	s.expect(closed, "x")
}

// Brokers that are back after a broken connection may lack records of the round.
func TestRoundIsNotCommittedAcrossABrokenConnection(t *testing.T) {
	t.Parallel()
	broker := testbroker.New(t)
	s := &site{server: startServer(t), brokers: []string{broker.Addr()}}
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	relay := s.launch()
	s.insert(topic, "first")
	s.awaitRows(0)
	broker.Inject(testbroker.Fault{API: "EndTxn", Cut: true})
	s.insert(topic, "second")
	relay.await("has failed during the transaction")
	s.awaitRows(0)
	s.expect(topic, "first second")
}
