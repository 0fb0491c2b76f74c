//go:build postgres

package postgres

import "testing"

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
