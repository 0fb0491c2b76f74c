//go:build postgres

package postgres

import (
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
)

// takeOver runs the statement that an instance has logged about a writer.
func (s *shop) takeOver(database *server, id string) {
	_, quoted, _ := strings.Cut(s.awaitWarning("another database decides", id), "statement=")
	statement, err := strconv.Unquote(quoted)
	must(s, err)
	database.exec(statement)
}

// awaitBystander waits until an instance has warned of a writer for the nth time. It fails if the
// writer's transaction ends instead.
func (s *shop) awaitBystander(id string, n int) {
	s.Helper()
	before := bumps(s.T, s.broker.Addr())
	testenv.WaitFor(s, patience, "the warning", func() bool {
		if bumps(s.T, s.broker.Addr()) != before {
			s.Fatal("an instance on the copy has ended the transaction")
		}
		found := 0
		for line := range strings.Lines(warnings.String()) {
			if strings.Contains(line, "another database decides") && strings.Contains(line, id) {
				found++
			}
		}
		return found >= n
	})
}

// The application moves to a copy and back, and an idle instance stays on the copy.
func TestTakeoverLeavesLaterWritersAlone(t *testing.T) {
	s := newShop(t)
	original := s.database
	db := s.open()
	id := s.onlyWriter()
	s.vanishInCommit(db)
	db.Close()
	s.database = s.connect(s.server.copyByDump("moved"))
	s.open()
	s.takeOver(&server{DB: s.database, t: t}, id)
	s.expect(1)

	s.cutOff.Store(false)
	s.database = original
	db = s.open()
	var later string
	must(t, s.server.QueryRow(`SELECT id FROM `+writerRows+` AND id <> $1`, id).Scan(&later))
	s.vanishInCommit(db)
	s.awaitBystander(later, 1)
	s.database = s.server.DB
	s.open()
	s.expect(2)
}

// The writer lives on beside the original. It is one of v0.5.0, so its id does not say that.
func TestTakeoverLeavesLaterTransactionsOfItsWriterAlone(t *testing.T) {
	s := newShop(t)
	writer, id := s.earlierWriter()
	s.leaveOpen(writer, id)
	s.database = s.connect(s.server.copyByDump("moved"))
	s.open()
	s.takeOver(&server{DB: s.database, t: t}, id)
	s.expect(1)

	must(t, writer.EndTransaction(t.Context(), kgo.TryCommit))
	s.leaveOpen(writer, id)
	s.awaitBystander(id, 2)
	s.database = s.server.DB
	s.open()
	s.expect(2)
}
