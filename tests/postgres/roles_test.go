//go:build postgres

package postgres

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// In these tests, a role or a pooler changes the relay's rights and settings.

func TestRelayNeedsOnlyTheDocumentedRights(t *testing.T) {
	s := newSite(t)
	s.createOutbox("--keep", "1h")
	topic := s.createTopic("orders", 1)
	s.exec(`CREATE USER relay; GRANT SELECT, DELETE ON outbox TO relay;
		GRANT SELECT, INSERT, DELETE ON outbox_sent TO relay;
		REVOKE EXECUTE ON FUNCTION lo_create, lo_creat FROM PUBLIC;
		ALTER ROLE relay SET statement_timeout = 1;
		ALTER ROLE relay SET quote_all_identifiers = on;
		ALTER ROLE relay SET default_transaction_isolation = serializable;
		CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql
			AS 'BEGIN PERFORM pg_sleep(0.01); RETURN NULL; END';
		CREATE TRIGGER slow AFTER DELETE ON outbox EXECUTE FUNCTION slow()`)
	for _, args := range [][]string{nil, nil, {"--keep", "1h"}} {
		relay := s.launch(append(args, "--database", "user=relay gssencmode=disable")...)
		s.insert(topic, "a")
		s.awaitRows(0)
		relay.stop()
		if out := relay.log.String(); strings.Contains(out, "error") {
			t.Error(out)
		}
	}
}

func TestRoleRoundsNoNumber(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	topic := s.createTopic("orders", 1)
	s.exec(`ALTER ROLE postgres SET extra_float_digits = -5;
		ALTER TABLE outbox ALTER key TYPE float8 USING 0`)
	s.exec(`INSERT INTO outbox (topic, key) VALUES ($1, 1.234567890123456)`, topic)
	s.launch()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	records := s.client(kgo.ConsumeTopics(topic)).PollFetches(ctx).Records()
	if len(records) != 1 || string(records[0].Key) != "1.234567890123456" {
		t.Errorf("got the records %v", records)
	}
}

func TestPoolerThatDropsTheSettingsIsRefused(t *testing.T) {
	s := newSite(t)
	s.createOutbox()
	all := strings.Fields(`synchronous_commit default_transaction_isolation idle_session_timeout
		tcp_user_timeout statement_timeout lock_timeout client_min_messages enable_seqscan
		enable_sort jit quote_all_identifiers extra_float_digits`)
	for want, url := range map[string]string{
		"unsupported startup": s.startPooler("transaction"),
		"has dropped":         s.startPooler("statement", all...),
	} {
		out := s.run(1, "--database", url)
		if !strings.Contains(out, want) || !strings.Contains(out, "without a pooler") {
			t.Error(out)
		}
	}
	s.launch().await("Relaying")
}
