//go:build postgres

package postgres

import (
	"cmp"
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

func TestRowIsReadAsTheTableIsNow(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	s.exec(`ALTER TABLE outbox DROP key; CREATE DOMAIN raw AS bytea; CREATE DOMAIN name2 AS raw`)
	topic := s.createTopic("orders", 1)
	relay := s.launch()
	relay.await("Relaying")
	for i, migration := range []string{
		`ALTER TABLE outbox ADD key text`,
		`ALTER TABLE outbox ALTER key TYPE name2 USING key::bytea`,
		`DROP TABLE outbox;` + s.run(0, "--print-table"),
	} {
		s.exec(migration + `; INSERT INTO outbox (topic, key) VALUES ('` + topic + `', '7')`)
		if key := s.read(topic, i+1)[i].Key; string(key) != "7" {
			t.Errorf("after %s, the key is %q", migration, key)
		}
		s.awaitRows(0)
	}
	s.exec(`DROP TABLE outbox;` + s.run(0, "--print-table"))
	s.run(0, "status")

	s.exec(`ALTER TABLE outbox RENAME key TO id2;
		INSERT INTO outbox (topic, id2) VALUES ('` + topic + `', '7')`)
	relay.await("restart the relay with --column key=id2")
	s.exec(`ALTER TABLE outbox RENAME id2 TO key; ALTER TABLE outbox DROP value, ADD value oid;
		UPDATE outbox SET value = lo_from_bytea(0, 'shipped')`)
	s.exec(relay.await(`large objects.* (ALTER TABLE .*;)`)[1])
	if r := s.read(topic, 4)[3]; string(r.Key) != "7" || string(r.Value) != "shipped" {
		t.Errorf("the record is %q: %q", r.Key, r.Value)
	}
}

func TestPartitionsAndSequencesAreInspected(t *testing.T) {
	s := newSite(t)
	s.exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, created_at timestamptz NOT NULL,
			topic text, value text) PARTITION BY HASH (id);
		CREATE UNLOGGED TABLE part PARTITION OF outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0);
		ALTER SEQUENCE outbox_id_seq INCREMENT 50`)
	s.exec(regexp.MustCompile(`ALTER TABLE part .*;`).FindString(s.run(1)))
	s.launch().await("skips ids")
}

func TestFirstExampleOfTheManual(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t)
	s.exec(`CREATE DATABASE shop`)
	s.exec(`CREATE USER shop; CREATE USER relay`)
	manual, err := os.ReadFile("../../docs/databases.md")
	must(t, err)
	block := func(language string) string {
		re := regexp.MustCompile("(?s)```" + language + "\n(.*?)```")
		return re.FindStringSubmatch(string(manual))[1]
	}
	must(t, os.Symlink(brokertest.Binary(t), filepath.Join(s.dir, "oncelog")))
	script := strings.NewReplacer("PGHOST=db", "", "PGUSER=relay ", "exec env PGUSER=relay ").
		Replace(block("sh"))
	cmd := exec.Command("sh", "-ec", script)
	cmd.Env = append(s.oncelog().Env, "PGUSER=nobody",
		"PATH="+s.dir+":"+filepath.Dir(program("psql"))+":"+cmp.Or(os.Getenv("PATH"), "/bin"))
	start(t, cmd).await("Relaying")

	url := strings.Replace(s.url, "/postgres?", "/shop?", 1)
	owner, err := sql.Open("pgx", url)
	must(t, err)
	defer owner.Close()
	_, err = owner.Exec(`CREATE TABLE orders (id int, state text); GRANT ALL ON orders TO shop;
		SET ROLE shop;` + block("sql"))
	must(t, err)
	if r := s.read("orders", 1)[0]; string(r.Key) != "7" {
		t.Errorf("the key is %q", r.Key)
	}
}

func TestCoarseCreationTimeIsReported(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	s.exec(`CREATE DOMAIN seconds AS timestamp(0); CREATE DOMAIN moment AS seconds`)
	for _, kind := range []string{"timestamptz(0)", "timestamp(2)", "moment"} {
		s.exec(`ALTER TABLE outbox ALTER created_at TYPE ` + kind)
		relay := s.launch()
		fix := relay.await(`rounds created_at .* (ALTER TABLE .*;)`)[1]
		relay.await("Relaying")
		relay.stop()
		s.exec(fix)
	}
}

// migrateInRound runs a migration after a round has read a row, and before it deletes that. A
// trigger stops the round in its confirmation, which the migration then waits for.
func (s *site) migrateInRound(topic, value, migration string) {
	s.exec(`CREATE OR REPLACE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql
			AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
		CREATE OR REPLACE TRIGGER pause AFTER DELETE ON outbox EXECUTE FUNCTION pause()`)
	pause, err := s.Begin()
	must(s.t, err)
	_, err = pause.Exec(`SELECT pg_advisory_xact_lock(1)`)
	must(s.t, err)
	s.exec(`INSERT INTO outbox (topic, value, created_at)
		VALUES ($1, $2, '2027-01-01 12:00:00.123456Z')`, topic, value)
	s.number(`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'advisory'`)
	migrated := make(chan error, 1)
	go func() {
		_, err := s.Exec(migration)
		migrated <- err
	}()
	s.number(`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'relation'`)
	must(s.t, pause.Rollback())
	must(s.t, <-migrated)
}

func TestRowIsKeptAsTheTableIsAtItsDeletion(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--keep", "1h")
	topic := s.createTopic("orders", 1)
	s.launch("--keep", "1h").await("Relaying")
	s.migrateInRound(topic, "a", `ALTER TABLE outbox ALTER value TYPE bytea USING value::bytea`)
	s.awaitRows(0)
	if s.number(`SELECT count(*) FROM outbox_sent WHERE value = 'a'`) != 1 {
		t.Error("the kept row has another value")
	}
}

func TestRoundedCreationTimeSendsNoRowTwice(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--keep", "1h")
	topic := s.createTopic("orders", 1)
	s.launch("--keep", "1h").await("Relaying")
	s.migrateInRound(topic, "a", `ALTER TABLE outbox ALTER created_at TYPE timestamptz(3)`)
	s.expect(topic, "a")
}

func TestChangedCreationTimeNeedsADecision(t *testing.T) {
	const shift = `ALTER TABLE outbox ALTER created_at TYPE timestamp
		USING created_at AT TIME ZONE 'Asia/Tokyo'`
	for flag, want := range map[string]string{"--take-over": "a", "--unrelated-to": "a a"} {
		t.Run(flag[2:], func(t *testing.T) {
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			relay := s.launch()
			relay.await("Relaying")
			s.migrateInRound(topic, "a", shift)
			relay.await("another creation time")
			relay.kill()
			s.answer(flag)
			s.expect(topic, want)
		})
	}
}

func TestVanishedColumnNeedsADecision(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	relay := s.launch()
	relay.await("Relaying")
	relay.stop()
	s.insert(topic, "a")
	s.exec(`ALTER TABLE outbox RENAME key TO msg_key`)
	s.launch().await("--column key=NAME.* --dropped key")
	relay = s.launch("--column", "key=msg_key")
	if key := s.read(topic, 1)[0].Key; string(key) != "k" {
		t.Errorf("the key is %q", key)
	}
	relay.stop()
	for _, args := range [][]string{{"--dropped", "key"}, nil} {
		relay = s.launch(args...)
		relay.await("Relaying")
		relay.stop()
	}
}

func TestStatusNamesARelayThatRefuses(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	relay := s.launch()
	relay.await("Relaying")
	s.exec(`ALTER TABLE outbox RENAME key TO msg_key`)
	relay.await("has renamed")
	if out := s.run(1, "status"); !strings.Contains(out, "A relay is running, but refuses") {
		t.Error(out)
	}
	s.exec(`ALTER TABLE outbox RENAME msg_key TO key`)
	s.insert(topic, "a")
	s.awaitRows(0)
	s.run(0, "status")
}

func TestRenamedTableContinuesItsReceipts(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t)
	s.createOutbox("--keep", "1h")
	topic := s.createTopic("orders", 1)
	relay := s.launch("--keep", "1h")
	relay.await("Relaying")
	s.migrateInRound(topic, "a",
		`ALTER TABLE outbox RENAME TO events; ALTER TABLE outbox_sent RENAME TO events_sent;
		ALTER TABLE outbox_count RENAME TO events_count`)
	relay.await("does not exist")
	relay.kill()

	s.exec(`INSERT INTO events (topic, value) VALUES ($1, 'b')`, topic)
	relay = s.launch("--keep", "1h", "--table", "events")
	s.number(`SELECT 1 WHERE NOT EXISTS (TABLE events)`)
	relay.stop()

	s.createOutbox("--keep", "1h") // Another table has the old name for a while.
	relay = s.launch("--keep", "1h")
	relay.await("Relaying")
	relay.stop()
	s.exec(`DROP TABLE outbox, outbox_sent, outbox_count;
		ALTER TABLE events RENAME TO outbox; ALTER TABLE events_sent RENAME TO outbox_sent;
		ALTER TABLE events_count RENAME TO outbox_count`)
	s.launch("--keep", "1h")
	s.expect(topic, "a b")
}

func TestKeptRowsOfAnotherSchemaAreNotUsed(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--keep", "1h")
	s.exec(`CREATE SCHEMA postgres`) // It comes first in the search path.
	s.createOutbox()
	if out := s.run(1, "--keep", "1h"); !strings.Contains(out, `outbox_sent does not exist`) {
		t.Error(out)
	}
}

func TestRowThatIsUpdatedInItsRoundIsSentAgain(t *testing.T) {
	for column, want := range map[string]string{"value": "old new", "note": "old"} {
		t.Run(column, func(t *testing.T) {
			s := newSite(t)
			s.createOutbox("--keep", "1h")
			s.exec(`ALTER TABLE outbox ADD note text`)
			topic := s.createTopic("orders", 1)
			s.insert(topic, "old")
			update, err := s.Begin()
			must(t, err)
			_, err = update.Exec(`UPDATE outbox SET ` + column + ` = 'new'`)
			must(t, err)
			s.launch("--keep", "1h")
			s.number(`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'`)
			migrated := make(chan error, 1)
			go func() {
				_, err := s.Exec(`ALTER TABLE outbox ADD later text`)
				migrated <- err
			}()
			s.number(`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'relation'`)
			must(t, update.Commit())
			must(t, <-migrated)
			s.awaitRows(0)
			s.expect(topic, want)
		})
	}
}

func TestRebuiltTableSendsNoRowTwice(t *testing.T) {
	for name, id := range map[string]string{"same ids": "id", "other ids": "id + 100"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			relay := s.launch()
			relay.await("Relaying")
			s.migrateInRound(topic, "a", `LOCK outbox;
				CREATE TABLE fresh (LIKE outbox INCLUDING ALL);
				ALTER TABLE fresh ALTER created_at TYPE timestamptz(3), ALTER id RESTART 200;
				INSERT INTO fresh (id, created_at, topic, value) OVERRIDING SYSTEM VALUE
					SELECT `+id+`, created_at, topic, value FROM outbox;
				DROP TABLE outbox; ALTER TABLE fresh RENAME TO outbox`)
			if name == "other ids" {
				answer := relay.await(`from the id 101 on .* --unrelated-to (\S+)`)[1]
				relay.kill()
				s.exec(`DELETE FROM outbox`)
				s.launch("--unrelated-to", answer)
			}
			s.expect(topic, "a")
		})
	}
}

// The rows of one statement share their time, and the new ids are those of sent rows.
func TestRebuiltTableKeepsItsUnsentRows(t *testing.T) {
	for _, keyType := range []string{"text", "varchar"} {
		t.Run(keyType, func(t *testing.T) { rebuildWithUnsentRows(t, keyType) })
	}
}

func rebuildWithUnsentRows(t *testing.T, keyType string) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.exec(`INSERT INTO outbox (topic, value, created_at)
		SELECT CASE WHEN n % 2 = 0 THEN $1 ELSE $2 END, n, now() FROM generate_series(1, 8) n`,
		topic, s.prefix+"late")
	relay := s.launch()
	s.awaitRows(4)
	s.exec(`LOCK outbox; CREATE TABLE fresh (LIKE outbox INCLUDING ALL);
		ALTER TABLE fresh ALTER key TYPE ` + keyType + `;
		INSERT INTO fresh (created_at, topic, value)
			SELECT created_at, topic, value FROM outbox ORDER BY id;
		DROP TABLE outbox; ALTER TABLE fresh RENAME TO outbox`)
	answer := relay.await(`--unrelated-to (\S+)`)[1]
	relay.kill()
	s.launch("--unrelated-to", answer)
	s.expect(s.createTopic("late", 1), "1 3 5 7")
}

func TestRenameThatIsUndoneSendsNoRowTwice(t *testing.T) {
	brokertest.NeedOwn(t)
	s := newSite(t)
	s.exec(s.run(0, "--print-table", "--table", "events"))
	topic := s.createTopic("orders", 1)
	relay := s.launch("--table", "events")
	relay.await("Relaying")
	relay.stop()
	s.exec(`ALTER TABLE events RENAME TO outbox`)
	relay = s.answer("--take-over") // No count shows that it is the same table.
	relay.await("Relaying")
	s.migrateInRound(topic, "a", `ALTER TABLE outbox RENAME TO events`)
	relay.await("does not exist")
	relay.kill()
	s.exec(`INSERT INTO events (topic, value) VALUES ($1, 'b')`, topic)
	s.launch("--table", "events")
	if r := s.read(topic, 2)[1]; string(r.Value) != "b" {
		t.Errorf("the second value is %q", r.Value)
	}
}

func TestContentThatAMigrationChangesNeedsADecision(t *testing.T) {
	const (
		update  = `UPDATE outbox SET value = '2'; `
		retype  = `ALTER TABLE outbox ALTER value TYPE jsonb USING value::jsonb`
		retime  = `, ALTER created_at TYPE timestamptz USING created_at + interval '1h'`
		rebuild = `CREATE TABLE fresh (LIKE outbox INCLUDING ALL);
			INSERT INTO fresh OVERRIDING SYSTEM VALUE TABLE outbox;
			ALTER TABLE fresh ALTER id RESTART 9;
			DROP TABLE outbox; ALTER TABLE fresh RENAME TO outbox; `
	)
	for name, c := range map[string]struct {
		migration, answer, want string
	}{
		"updated":             {update + retype, "--unrelated-to", "1e1 2"},
		"not updated":         {retype, "--take-over", "1e1"},
		"rebuilt":             {rebuild + retype, "--take-over", "1e1"},
		"retimed":             {retype + retime, "--take-over", "1e1"},
		"updated and retimed": {update + retype + retime, "--unrelated-to", "1e1 2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			relay := s.launch()
			relay.await("Relaying")
			s.migrateInRound(topic, "1e1", `LOCK outbox; `+c.migration)
			answer := relay.await(`1 row .* another content, .* ` + c.answer + ` (\w+)`)[1]
			relay.kill()
			s.launch(c.answer, answer)
			s.awaitRows(0)
			s.exec(`ALTER TABLE outbox ALTER value TYPE text`)
			s.expect(topic, c.want)
		})
	}
}

func TestOlderReceiptDeletesNoUpdateAfterAMigration(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	relay := s.launch()
	relay.await("Relaying")
	s.migrateInRound(topic, "a", `LOCK outbox; UPDATE outbox SET topic = 'missing'`)
	relay.await("holds up")
	s.expect(topic, "a")
	s.exec(`ALTER TABLE outbox ALTER key TYPE bytea USING key::bytea`)
	relay.await(`1 row .* another content`)
	s.awaitRows(1)
}

// The rows of several rounds return with other times, and a new row has one of their ids.
func TestRestoreThatUndoesAMigrationSendsNoRowTwice(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	old := strings.Repeat("old ", 40)
	s.insert(topic, strings.Fields(old)...)
	backup := s.startStandby()
	backup.crash()
	s.insert(topic, "lost")
	s.exec(`ALTER TABLE outbox ALTER created_at TYPE timestamptz USING created_at + interval '1h'`)
	relay := s.launch()
	s.awaitRows(0)
	relay.stop()
	s.failOver(backup)
	s.server = backup
	s.exec(`INSERT INTO outbox (id, topic, value) OVERRIDING SYSTEM VALUE VALUES (41, $1, 'new');`,
		topic)
	s.exec(`ALTER TABLE outbox ALTER id RESTART 42`)
	var answers []string
	for _, rows := range []string{"24 rows", "16 rows"} {
		question := rows + ` .* another creation time, .* (--take-over) (\w+)`
		answers = append(answers, s.launch(answers...).await(question)[1:]...)
	}
	s.launch(answers...)
	s.expect(topic, old+"lost new")
}

func TestOtherTimesOrIDsOfASentRowNeedADecision(t *testing.T) {
	for question, migration := range map[string]string{
		"another creation time": `CREATE TABLE fresh (LIKE outbox INCLUDING ALL);
			INSERT INTO fresh OVERRIDING SYSTEM VALUE TABLE outbox;
			UPDATE fresh SET created_at = created_at + interval '1h';
			DROP TABLE outbox; ALTER TABLE fresh RENAME TO outbox`,
		"numbered again": `ALTER TABLE outbox DROP id,
			ADD id bigint GENERATED ALWAYS AS IDENTITY (START 9) PRIMARY KEY`,
	} {
		t.Run(question, func(t *testing.T) {
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			relay := s.launch()
			relay.await("Relaying")
			s.migrateInRound(topic, "a", `LOCK outbox; `+migration)
			relay.await(question)
		})
	}
}

func TestReplacedColumnIsNotReadUntilItIsFilled(t *testing.T) {
	for name, definition := range map[string]string{
		"running": "jsonb", "restarted": "jsonb",
		"rewritten": "jsonb DEFAULT '{}', ALTER partition TYPE bigint",
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.createOutbox()
			topic := s.createTopic("orders", 1)
			relay := s.launch()
			relay.await("Relaying")
			if name == "restarted" {
				relay.stop()
			}
			s.exec(`INSERT INTO outbox (topic, value) VALUES ('` + topic + `', '7');
				ALTER TABLE outbox RENAME value TO earlier;
				ALTER TABLE outbox ADD value ` + definition)
			if name == "restarted" {
				relay = s.launch()
			}
			relay.await(`row 1 has another value in "?earlier`)
			s.exec(`UPDATE outbox SET value = earlier::jsonb`)
			if name == "restarted" {
				s.launch()
			}
			if value := s.read(topic, 1)[0].Value; string(value) != "7" {
				t.Errorf("the value is %q", value)
			}
		})
	}
}
