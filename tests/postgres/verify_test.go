//go:build postgres

package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestHoleOfAPartialRestoreGetsItsRows(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	for _, value := range []string{"1", "damaged", "3"} {
		s.relay(value)
		s.succeed("backup", "now")
	}
	relay.stop()
	s.damageObjectsWith("damaged")
	s.succeed("topic", "delete", s.topic, "--yes")
	out, err := s.oncelog("restore", "--topic", s.topic, "--partial").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--verify TOPIC") {
		t.Fatalf("%v: %s", err, out)
	}
	s.expectAll(s.topic, "1 3")
	relay = s.launch("--keep", "1h", "--verify", s.topic)
	relay.await(paid)
	relay.stop()
	s.launch("--keep", "1h", "--verify", s.topic).await("has all of its kept rows")
	s.expect(s.topic, "1 3 damaged 3")
}

// restoreWithHole leaves a topic with the rows 1 and 3, while a relay keeps all three.
func (s *restorable) restoreWithHole() {
	relay := s.launch("--keep", "1h")
	for _, value := range []string{"1", "damaged", "3"} {
		s.relay(value)
		s.succeed("backup", "now")
	}
	relay.stop()
	s.damageObjectsWith("damaged")
	s.restoreTopic(s.topic, "--partial")
}

func TestActiveRelayVerifiesForOneThatStandsBy(t *testing.T) {
	s := newRestorable(t)
	s.restoreWithHole()
	active := s.launch("--keep", "1h")
	active.await("Relaying")
	s.launch("--keep", "1h", "--verify", s.topic).await("That relay does")
	active.await(paid)
	s.expect(s.topic, "1 3 damaged 3")
}

func TestVerificationIsRepeatedAfterARestoreThatLacksIt(t *testing.T) {
	for _, expires := range []bool{false, true} {
		t.Run(fmt.Sprint("expired=", expires), func(t *testing.T) {
			s := newRestorable(t)
			s.restoreWithHole()
			s.succeed("backup", "now", "--full")
			relay := s.launch("--keep", "1h", "--verify", s.topic)
			relay.await(paid)
			relay.stop()
			s.restore()
			if expires {
				s.exec(`DELETE FROM outbox_sent WHERE number < 3`)
				s.launch("--keep", "1h").await(`Topic "orders" may lack more records`)
				s.run(1, "status")
				return
			}
			s.launch("--keep", "1h").await(paid)
			s.expect(s.topic, "1 3 damaged 3")
		})
	}
}

// The missing row is older than those that one pass of a search looks for.
func TestEveryKeptRowIsVerified(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("wide", 3)
	relay := s.launch("--keep", "1h")
	s.exec(`INSERT INTO outbox (topic, key) SELECT $1, CASE WHEN n % 2 = 0 THEN n END
		FROM generate_series(1, 110000) n`, topic)
	s.awaitRows(0)
	relay.stop()
	relay = s.launch("--keep", "1h", "--verify", topic)
	relay.await("has all of its kept rows")
	relay.stop()
	s.exec(`UPDATE outbox_sent SET value = 'never sent' WHERE number = 2`)
	s.launch("--keep", "1h", "--verify", topic).await("lacks the kept row 2 ")
}

func (s *restorable) damageObjectsWith(text string) {
	bucket := strings.TrimPrefix(s.bucket, "file:")
	must(s.t, filepath.WalkDir(bucket, func(path string, _ os.DirEntry, err error) error {
		if data, _ := os.ReadFile(path); strings.Contains(string(data), text) {
			return os.Remove(path)
		}
		return err
	}))
}

func TestHoleAtTheStartOfATrimmedLogIsFound(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch("--keep", "1h")
	s.relay("trimmed", "damaged")
	s.trim(s.topic, 0, 1)
	s.succeed("backup", "now")
	s.relay("3")
	s.succeed("backup", "now")
	relay.stop()
	relay = s.launch("--keep", "1h", "--verify", s.topic)
	relay.await("except for 1 row that retention or a trim has removed")
	relay.stop()
	s.damageObjectsWith("damaged")
	s.restoreTopic(s.topic, "--partial")
	args := []string{"--keep", "1ms", "--verify", s.topic}
	relay = s.launch(args...)
	answer := relay.await(`no kept row expires: .* --unrelated-to (\w+)`)[1]
	s.relay(" ")
	s.run(1, "status")
	relay.stop()
	s.launch(append(args, "--unrelated-to", answer)...).await(paid)
	s.expectAll(s.topic, "3 3 damaged trimmed")
}

func TestAnswerGivesUpOnlyTheRowsThatRetentionExplains(t *testing.T) {
	s := newRestorable(t)
	topic := s.createTopic("pair", 2)
	send := s.senderTo(topic)
	relay := s.launch("--keep", "1h")
	send(0, "trimmed")
	s.trim(topic, 0, 1)
	for _, value := range []string{"1", "damaged", "3"} {
		send(1, value)
		s.succeed("backup", "now")
	}
	relay.stop()
	s.damageObjectsWith("damaged")
	s.restoreTopic(topic, "--partial")
	relay = s.launch("--keep", "1h", "--verify", topic)
	args := []string{"--keep", "1h"}
	for _, question := range []string{"hides whether", "1 kept row, among the numbers 1 to 1"} {
		args = append(args, "--take-over", relay.await(question + `.* --take-over (\w+)`)[1])
		relay.stop()
		relay = s.launch(args...)
	}
	relay.await("lacks the kept row 3 ")
	s.expectAll(topic, "1 3 3 damaged")
}

func TestKeptRowsOfAMissingTopicDoNotExpire(t *testing.T) {
	s := newRestorable(t)
	other := s.createTopic("other", 1)
	relay := s.launch("--keep", "1h")
	s.succeed("backup", "now")
	s.relay("1")
	s.senderTo(other)(0, "given up")
	relay.stop()
	for _, topic := range []string{s.topic, other} {
		s.succeed("topic", "delete", topic, "--yes")
	}
	relay = s.launch("--keep", "1ms")
	s.exec(relay.await(`Topic "other" does not exist.* (DELETE .*;)`)[1])
	s.run(1, "status")
	s.succeed("restore", "--topic", s.topic)
	s.expect(s.topic, "1")
	s.number(`SELECT 1 WHERE NOT EXISTS (TABLE outbox_sent)`)
}

func TestTopicThatARestoreLacksIsAGap(t *testing.T) {
	s := newRestorable(t)
	relay := s.launch()
	s.relay("1")
	relay.stop()
	s.succeed("topic", "delete", s.topic, "--yes")
	s.succeed("backup", "now")
	s.restore()
	s.launch().await(`Topic "orders" is missing since a restore`)
	s.run(1, "status")
}
