//go:build postgres

package postgres

import (
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

func TestBadRowsMoveToTheDeadLetters(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	if out := s.run(1, "--dead-letters"); !strings.Contains(out, "--print-table --dead-letters") {
		t.Error(out)
	}
	s.createOutbox("--dead-letters")
	s.exec(`ALTER TABLE outbox ADD tenant int DEFAULT 7; CREATE USER relay;
		GRANT SELECT, DELETE ON outbox TO relay; GRANT INSERT ON outbox_dead TO relay`)
	topic := s.createTopic("orders", 1, "max.message.bytes=10000")
	large := strings.Repeat("x", 25<<20)
	s.insert(topic, "a", large, "b", strings.Repeat("y", 10000), "c")
	s.insert(topic+"s", "d", "e")
	s.launch("--dead-letters", "--database", "user=relay").await("Moved 2 rows .* no topic")
	s.awaitRows(0)
	whole := s.number(`SELECT count(*) FROM outbox_dead WHERE content->>'tenant' = '7'
		AND length(content->>'value') IN (1, 10000, $1)`, len(large))
	if whole != 4 {
		t.Errorf("%d rows are whole", whole)
	}
	// The manual has this statement.
	s.exec(`WITH back AS (DELETE FROM outbox_dead WHERE content->>'topic' = $1 RETURNING *)
		INSERT INTO outbox (topic, key, value, partition, headers)
		SELECT $2, key, value, partition, headers
		FROM back, json_populate_record(NULL::outbox, content) ORDER BY back.id`, topic+"s", topic)
	s.expect(topic, "a b c d e")
}

func TestDeadLetterTellsJSONNullFromATombstone(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	s.exec(`ALTER TABLE outbox ALTER value TYPE jsonb USING NULL`)
	topic := s.createTopic("orders", 1)
	s.exec(`INSERT INTO outbox (topic, value) VALUES ('odrers', 'null'), ('odrers', NULL)`)
	s.launch("--dead-letters").await("Moved 2 rows")
	s.exec(`INSERT INTO outbox (topic, value)
		SELECT $1, CASE WHEN NOT tombstone THEN content->'value' END FROM outbox_dead ORDER BY id`,
		topic)
	if r := s.read(topic, 2); string(r[0].Value) != "null" || r[1].Value != nil {
		t.Errorf("the values are %q and %q", r[0].Value, r[1].Value)
	}
}

// The manual's last statement for dead letters returns rows unchanged, also with the escapes that
// the type json accepts and its operators refuse.
func TestDeadLettersReturnWithAnyEscape(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	s.exec(`ALTER TABLE outbox ALTER value TYPE json USING NULL`)
	topic := s.createTopic("orders", 1)
	values := []string{`{"\u0000": "\u0000"}`, `"\ud800"`, `"\\u0000 \/u \\/ \"\u00e9"`, `null`}
	s.exec(`INSERT INTO outbox (topic, key, value, partition, headers)
		SELECT 'odrers', chr(1) || '\u\/', unnest($1::text[])::json, 0, '{"h": "\u0001"}'`, values)
	s.exec(`INSERT INTO outbox (topic, value) VALUES ('odrers', NULL), ('other', '"\u0000"')`)
	rowsOf := func(topic string) (rows string) {
		must(t, s.QueryRow(`SELECT array_agg((key, value, partition, headers) ORDER BY id)::text
			FROM outbox WHERE topic = $1`, topic).Scan(&rows))
		return rows
	}
	want := rowsOf("odrers")
	relay := s.launch("--dead-letters")
	s.awaitRows(0)
	relay.stop()

	manual, err := os.ReadFile("../../docs/databases-reference.md")
	must(t, err)
	_, section, _ := strings.Cut(string(manual), "\n## Dead letters\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := strings.Split(section, "```sql")
	statement, _, _ := strings.Cut(blocks[len(blocks)-1], "```")
	s.exec(strings.Replace(statement, "orders", topic, 1))
	if got := rowsOf(topic); got != want {
		t.Fatalf("the rows are %s, want %s", got, want)
	}
	s.launch()
	records := s.read(topic, len(values))
	for i, value := range values {
		if string(records[i].Value) != value {
			t.Errorf("record %d has %s, want %s", i, records[i].Value, value)
		}
	}
}

func TestRaisedLimitIsNoticedBeforeARowIsBlamed(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	topic := s.createTopic("orders", 1, "max.message.bytes=1000")
	relay := s.launch("--dead-letters")
	s.insert(topic, "a")
	s.awaitRows(0)
	_, err := kadm.NewClient(s.client()).AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "max.message.bytes", Value: new("100000")}}, topic)
	must(t, err)
	large := strings.Repeat("x", 5000)
	s.insert(topic, large)
	s.awaitRows(0)
	if out := relay.log.String(); strings.Contains(out, "Moved") || strings.Contains(out, "Row") {
		t.Fatal(out)
	}
	s.expect(topic, "a "+large)
}

func TestLimitOfTheBrokerBlamesNoRow(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t, "max.producer.ids=1")
	s.createOutbox("--dead-letters")
	topic := s.createTopic("orders", 1)
	r := &kgo.Record{Topic: topic, Value: []byte("other")}
	must(t, s.client().ProduceSync(t.Context(), r).FirstErr())
	s.insert(topic, "a")
	relay := s.launch("--dead-letters")
	s.expect(topic, "other a") // The marker of the refused transaction admits the producer.
	if out := relay.log.String(); strings.Contains(out, "DELETE") {
		t.Error(out)
	}
}

func TestTopicsDifferWhateverTheCollation(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	s.exec(`CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2',
			deterministic = false);
		ALTER TABLE outbox ALTER topic TYPE text COLLATE folded`)
	topic := s.createTopic("orders", 1)
	s.insert(strings.ToUpper(topic), "bad")
	s.insert(topic, "a", "b")
	if moved := s.launch("--dead-letters").await(`Moved (\d+)`)[1]; moved != "1" {
		t.Fatalf("%s rows were moved", moved)
	}
	s.expect(topic, "a b")
}

func TestForeignKeyThatKeepsARowIsNamed(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.insert(topic, "a", "b")
	s.exec(`CREATE TABLE audit (sent bigint REFERENCES outbox); INSERT INTO audit VALUES (2)`)
	s.exec(`CREATE TABLE other (sent bigint REFERENCES outbox); INSERT INTO other VALUES (1)`)
	relay := s.launch()
	for _, table := range []string{"other", "audit"} { // The first row meets its key earlier.
		s.exec(relay.await(`foreign key .* (ALTER TABLE \S*` + table + `.*;)`)[1])
	}
	s.expect(topic, "a b")
}

func TestManyBadRowsMoveTogether(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	topic := s.createTopic("orders", 1)
	s.exec(`INSERT INTO outbox (topic, value, partition)
		SELECT $1, 'a', CASE WHEN n % 500 > 0 THEN 9 END FROM generate_series(1, 1000) n`, topic)
	relay := s.launch("--dead-letters")
	s.expect(topic, "a a")
	dead := s.number(`SELECT count(*) FROM outbox_dead`)
	if moves := strings.Count(relay.log.String(), "Moved"); dead != 998 || moves > 20 {
		t.Errorf("%d rows took %d moves", dead, moves)
	}
}

func TestCorrectedRowIsNotMoved(t *testing.T) {
	for _, fault := range []string{`topic = 'odrers'`, `partition = 7`} {
		t.Run(strings.Fields(fault)[0], func(t *testing.T) {
			s := newSite(t)
			s.createOutbox("--dead-letters")
			topic := s.createTopic("orders", 1)
			s.insert(topic, "a")
			s.exec(`UPDATE outbox SET ` + fault)
			correction, err := s.Begin()
			must(t, err)
			_, err = correction.Exec(`UPDATE outbox SET topic = $1, partition = 0`, topic)
			must(t, err)
			s.launch("--dead-letters")
			s.number(`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'`)
			must(t, correction.Commit())
			s.expect(topic, "a")
		})
	}
}

func TestDamagedValueHoldsUpOnlyItsTopic(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	other := s.createTopic("other", 1)
	s.insert(other, "before")
	s.insertLarge(s.createTopic("orders", 1))
	s.insert(other, "after")
	s.damageLarge("outbox")
	s.launch("--dead-letters").await("Row 2 holds up .*cannot be read")
	s.expect(other, "before after")
}

func TestDamagedKeptRowHoldsUpOnlyItsTopic(t *testing.T) {
	s := newRestorable(t)
	big := s.createTopic("big", 1)
	relay := s.launch("--keep", "1h")
	s.relay("a")
	s.succeed("backup", "now")
	s.insertLarge(big)
	s.awaitRows(0)
	relay.stop()
	s.damageLarge("outbox_sent")
	relay = s.launch("--keep", "1h")
	s.relay("b")
	s.senderTo(big)(0, "intact")
	s.restore()
	advice := relay.await("A kept row cannot be sent again.*cannot be read.*(DELETE .*)")[1]
	s.expect(s.topic, "a b")
	s.exec(advice)
	s.expect(big, "intact")
}

func (s *site) insertLarge(topic string) {
	s.exec(`INSERT INTO outbox (topic, value) SELECT $1, string_agg(md5(i::text), '')
		FROM generate_series(1, 1000) i`, topic)
}

// damageLarge zeroes a page of a table's first large value, and restarts the server.
func (s *site) damageLarge(table string) {
	var file string
	must(s.t, s.QueryRow(`SELECT pg_relation_filepath(reltoastrelid) FROM pg_class
		WHERE relname = $1`, table).Scan(&file))
	s.exec(`CHECKPOINT`)
	s.crash()
	toast, err := os.OpenFile(s.dir+"/"+file, os.O_WRONLY, 0)
	must(s.t, err)
	defer toast.Close()
	_, err = toast.WriteAt(make([]byte, 8192), 8192)
	must(s.t, err)
	s.start()
}

// The value takes 2 KB on the disk.
func TestValueWithoutATextHoldsUpOnlyItsTopic(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.exec(`INSERT INTO outbox (topic, headers) VALUES ($1,
		('{"n": [' || repeat('1e131071, ', 8300) || '1]}')::jsonb)`, s.createTopic("other", 1))
	s.launch().await("Row 1 holds up the later rows of its topic")
	s.insert(topic, "a")
	s.read(topic, 1)
}

func TestRowThatCannotBeMovedHoldsUpOnlyItsTopic(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--dead-letters")
	s.exec(`ALTER TABLE outbox_dead ADD CHECK (id > 1)`)
	topic := s.createTopic("orders", 1)
	s.exec(`INSERT INTO outbox (topic) VALUES ($1)`,
		s.createTopic("state", 1, "cleanup.policy=compact"))
	s.launch("--dead-letters").await("Row 1 holds up .* cannot be moved")
	s.insert(topic, "a")
	s.read(topic, 1)
}

func TestRowOfATopicThatARestoreLacksIsNoDeadLetter(t *testing.T) {
	s := newRestorable(t)
	s.createOutbox("--dead-letters")
	relay := s.launch("--dead-letters")
	s.relay("1")
	s.succeed("backup", "now")
	s.senderTo(s.createTopic("later", 1))(0, "lost")
	s.restore()
	relay.await("The brokers have lost the records of 1 row")
	s.relay("2")
	relay.stop()
	relay = s.launch("--dead-letters")
	s.insert("later", "good")
	relay.await("holds up the later rows")
	// This row is moved after as long as one of a topic that has never existed.
	s.exec(`INSERT INTO outbox (topic, partition) VALUES ($1, 9)`, s.topic)
	relay.await("Moved 1 row")
	s.createTopic("later", 1)
	s.expect("later", "good")
}

func TestPartitionsOfTheDeadLettersMustBeLogged(t *testing.T) {
	s := newRestorable(t)
	s.createOutbox("--dead-letters")
	s.exec(`ALTER TABLE outbox_dead RENAME TO plain;
		CREATE TABLE outbox_dead (LIKE plain) PARTITION BY RANGE (id);
		CREATE UNLOGGED TABLE rest PARTITION OF outbox_dead DEFAULT`)
	s.launch("--dead-letters").await("ALTER TABLE rest SET LOGGED")
}
