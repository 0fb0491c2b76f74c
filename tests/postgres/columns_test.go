//go:build postgres

package postgres

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

func TestColumnsAreComparedAcrossTransactionalIDs(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("1")
	relay.stop()
	s.exec(`ALTER TABLE outbox RENAME key TO name`)
	s.launch("--transactional-id", "another").await("no longer has the column key")
}

func TestReplacedValueIsNoticedBesideNewIDs(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("1")
	s.exec(`BEGIN;
		ALTER TABLE outbox DROP id, ADD id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY;
		INSERT INTO outbox (topic, value) VALUES ('orders', '2');
		ALTER TABLE outbox RENAME value TO value_old;
		ALTER TABLE outbox ADD value text;
		COMMIT`)
	relay.await("value_old")
	s.awaitRows(1)
}

// migrations has the refusal for each migration that would change the records.
var migrations = map[string]struct{ statement, refusal string }{
	"renamed": {`ALTER TABLE outbox RENAME key TO name`, "no longer has the column key"},
	"replaced": {`ALTER TABLE outbox RENAME value TO old; ALTER TABLE outbox ADD value text`,
		`has another value in "old"`},
}

func TestColumnsAreComparedAfterAReceiptOfAnEarlierRelease(t *testing.T) {
	for name, m := range migrations {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			s.exec(`DROP TABLE outbox_count`)
			receipts := s.createTopic("receipts", 1, "cleanup.policy=compact")
			old := &kgo.Record{Topic: receipts, Key: []byte("id")}
			old.Value = []byte(`{"ids":[1],"created":[1]}`)
			must(t, s.client().ProduceSync(t.Context(), old).FirstErr())
			args := []string{"--receipts-topic", receipts, "--transactional-id", "id"}
			relay := s.launch(args...)
			relay.await("Relaying")
			relay.stop()
			s.insert(s.topic, "1")
			s.exec(m.statement)
			s.launch(args...).await(m.refusal)
		})
	}
}

func TestColumnsAreComparedAfterADump(t *testing.T) {
	for name, m := range migrations {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			s.exec(`ALTER TABLE outbox DROP key, ADD key text`) // A dump changes the numbers.
			relay := s.launch()
			s.relay("1")
			relay.stop()
			s.insert(s.topic, "2")
			s.exec(m.statement)
			url := s.copyByDump("moved")
			s.answer("--take-over", "--database", url).await(m.refusal)
		})
	}
}

func TestColumnsAreComparedAfterARestoreOfTheBrokers(t *testing.T) {
	for name, m := range migrations {
		t.Run(name, func(t *testing.T) {
			s := newRestorable(t)
			s.succeed("backup", "now")
			relay := s.launch()
			relay.await("Relaying")
			relay.stop()
			s.restore()
			s.insert(s.topic, "1")
			s.exec(m.statement)
			s.launch().await(m.refusal)
		})
	}
}

func TestRowKeepsItsNameWhenItsTableIsRenamed(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	relay.await("Relaying")
	s.succeed("backup", "now")
	s.relay("1")
	relay.stop()
	name := s.read(s.topic, 1)[0].Headers[1].Value
	s.exec(`ALTER TABLE outbox RENAME TO events; ALTER TABLE outbox_sent RENAME TO events_sent;
		ALTER TABLE outbox_count RENAME TO events_count`)
	s.restore()
	s.launch("--keep", "1h", "--table", "events")
	if again := s.read(s.topic, 1)[0].Headers[1].Value; !bytes.Equal(again, name) {
		t.Errorf("the row %s has become %s", name, again)
	}
}

func TestRowsOfTwoSchemasHaveDifferentNames(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t)
	topic := s.createTopic("orders", 1)
	for _, schema := range []string{"east", "west"} {
		s.exec(`CREATE SCHEMA ` + schema)
		s.createOutbox("--table", schema+".outbox")
		s.exec(`INSERT INTO `+schema+`.outbox (topic, created_at) VALUES ($1, '2027-01-01Z')`,
			topic)
		s.launch("--table", schema+".outbox")
	}
	records := s.read(topic, 2)
	if name := records[0].Headers[1].Value; bytes.Equal(name, records[1].Headers[1].Value) {
		t.Errorf("both rows have the name %s", name)
	}
}
