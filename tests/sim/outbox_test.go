package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/internal/outbox"
)

// insert draws an id now, and adds the row to the outbox at the commit. Nobody waits for that
// commit.
func (t *transaction) insert(row outbox.Row, restartIDs bool) {
	t.locked(func() {
		// TRUNCATE would wait for the standby.
		if restartIDs && len(t.rows) == 0 && t.inserting == 0 {
			t.lastID = 0
			t.unconfirmed = nil
		}
		t.lastID++
		t.inserting++
		row.ID = t.lastID
		row.Created = time.Now().UnixMicro()
	})
	t.effects = append(t.effects, func() {
		t.addRows(row)
		t.unconfirmed = append(t.unconfirmed, func() {
			t.rows = slices.DeleteFunc(t.rows, func(r outbox.Row) bool { return r.ID == row.ID })
		})
	})
}

func (d *database) addRows(rows ...outbox.Row) {
	d.rows = append(d.rows, rows...)
	slices.SortFunc(d.rows, func(a, b outbox.Row) int { return cmp.Compare(a.ID, b.ID) })
}

// updateRow gives a waiting row a new content or its previous one. Nobody waits for that commit.
// The caller has the database's lock.
func (in *instance) updateRow() {
	d := in.db
	if len(d.rows) == 0 {
		return
	}
	row := d.rows[in.worker.rng.IntN(len(d.rows))]
	c := d.changes[changeOf(row)]
	before := c.contents
	content := len(d.changes)
	// Only the table's lock keeps a fenced relay from deleting a row that is updated back.
	if len(before) > 1 && d.holders <= 1 && oneIn(in.worker.rng, 2) {
		content = before[len(before)-2]
	} else {
		d.changes = append(d.changes, c)
	}
	c.contents = append(before, content)
	in.trace.notef("row %d is updated, and has had the contents %v", row.ID, c.contents)
	d.replaceRow(withContent(row, content))
	d.unconfirmed = append(d.unconfirmed, func() {
		c.contents = before
		d.replaceRow(row)
	})
}

func (d *database) replaceRow(row outbox.Row) {
	i := slices.IndexFunc(d.rows, func(r outbox.Row) bool { return r.ID == row.ID })
	d.rows[i] = row
}

// An outboxSession is an outbox.Table, and its outbox.Archive.
type outboxSession struct {
	*instance
	timeline int
	isHolder bool
}

func (in *instance) openOutbox(context.Context) (outbox.Table, error) {
	s := &outboxSession{instance: in}
	in.db.locked(func() { s.timeline = in.db.timeline })
	return s, nil
}

// run executes a statement, unless a failover has ended the session. An update may precede any
// statement, so it meets each step of a round and of a recovery.
func (s *outboxSession) run(statement func(*database)) error {
	if s.fault(4) {
		s.db.locked(s.updateRow)
	}
	var ended error
	err := s.exchange(func() {
		s.db.locked(func() {
			if s.timeline == s.db.timeline {
				statement(s.db)
			} else {
				ended = errDisconnected
			}
		})
	})
	return cmp.Or(err, ended)
}

func (s *outboxSession) Identity() outbox.Identity {
	return outbox.Identity{ID: "table", Origin: fmt.Sprint("1/1/", s.timeline)}
}

// TryLock sometimes grants the lock to a second relay, which fencing must make harmless.
func (s *outboxSession) TryLock(context.Context) (granted bool, err error) {
	steal := s.fault(10)
	err = s.run(func(d *database) {
		granted = d.relay == nil || d.relay.ctx.Err() != nil || steal
		if granted {
			d.relay = s
			d.holders++
			s.isHolder = true
		}
	})
	return granted && err == nil, err
}

func (s *outboxSession) Read(
	_ context.Context, q outbox.Selection,
) (rows []outbox.Row, _ bool, err error) {
	err = s.run(func(d *database) {
		for _, row := range d.rows {
			if len(rows) < q.Limit && (q.IDs == nil || slices.Contains(q.IDs, row.ID)) &&
				!slices.Contains(q.Except, string(row.Topic)) {
				rows = append(rows, row)
			}
		}
	})
	if err != nil {
		return nil, false, err
	}
	return rows, false, nil
}

func (s *outboxSession) List(
	_ context.Context, first, last int64,
) (list outbox.Receipt, err error) {
	err = s.run(func(d *database) {
		for _, row := range d.rows {
			if first <= row.ID && row.ID <= last {
				list.Add(row)
			}
		}
	})
	return list, err
}

func (s *outboxSession) Confirm(_ context.Context, id int64) (transaction int64, err error) {
	err = s.run(func(d *database) {
		if slices.ContainsFunc(d.rows, func(row outbox.Row) bool { return row.ID == id }) {
			d.unconfirmed = nil
			transaction = 1
		}
	})
	if err != nil {
		return 0, err
	}
	return transaction, nil
}

// Reaches is always true, because a failover keeps all that was confirmed.
func (s *outboxSession) Reaches(context.Context, int64) (bool, error) { return true, nil }

// Delete leaves a row that was updated, and reserves its number among the kept rows.
func (s *outboxSession) Delete(_ context.Context, r outbox.Receipt) (n int64, err error) {
	err = s.run(func(d *database) {
		for _, row := range d.rows {
			if !r.Has(row) {
				continue
			}
			kept := row
			kept.Number = r.Sent - int64(len(r.IDs)-1-slices.Index(r.IDs, row.ID))
			if r.HasContent(row) {
				n++
				d.unconfirmed = append(d.unconfirmed, func() { d.addRows(row) })
			} else {
				kept.Topic = nil
			}
			d.keep(kept)
		}
		if r.CountAs != "" && r.Sent > d.counts[r.CountAs].Sent {
			before := d.counts
			count := outbox.Count{Sent: r.Sent, Time: time.Now(), Runs: r.Runs}
			d.counts = map[string]outbox.Count{r.CountAs: count}
			d.unconfirmed = append(d.unconfirmed, func() { d.counts = before })
		}
		d.rows = slices.DeleteFunc(d.rows, r.HasContent)
	})
	return n, err
}

var _ outbox.CountReader = (*outboxSession)(nil)

func (s *outboxSession) Counts(context.Context) (counts map[string]outbox.Count, err error) {
	err = s.run(func(d *database) { counts = maps.Clone(d.counts) })
	return counts, err
}

// KeepsAfter is only for a relay without an archive.
func (s *outboxSession) KeepsAfter(context.Context, int64) (bool, error) { return false, nil }

func (d *database) keep(row outbox.Row) {
	before, existed := d.kept[row.Number]
	d.kept[row.Number] = row
	d.unconfirmed = append(d.unconfirmed, func() {
		delete(d.kept, row.Number)
		if existed {
			d.kept[row.Number] = before
		}
	})
}

// MoveToDeadLetters fails the run, because all rows are good. A topic may still seem to be missing.
func (s *outboxSession) MoveToDeadLetters(
	_ context.Context, _ outbox.Selection, problem string,
) (int64, error) {
	s.failf("%s gives up a good row: %s", s.worker.name, problem)
	return 0, nil
}

func (s *outboxSession) ShowGap(context.Context) error {
	return s.run(func(d *database) {
		s.restore.gap = true
		if !d.hasGap() {
			s.failf("%s reports a gap, although all rows are kept", s.worker.name)
		}
	})
}

func (s *outboxSession) ShowDebt(_ context.Context, owes bool) error {
	s.db.locked(func() {
		if owes && s.db.onlyPartition == nil && !s.restore.holes && !s.db.unsure {
			s.failf("%s owes kept rows, although all are good", s.worker.name)
		}
	})
	return nil
}

func (s *outboxSession) OfTopic(
	_ context.Context, topic string, number int64, limit int,
) (rows []outbox.Row, err error) {
	err = s.run(func(d *database) {
		if topic != resentTopic {
			s.failf("%s owes the rows of %s, which has all records", s.worker.name, topic)
		}
		rows = slices.DeleteFunc(d.keptAfter(number, len(d.kept)),
			func(row outbox.Row) bool { return row.Topic == nil })
		rows = rows[:min(limit, len(rows))]
		s.noteResending(rows)
	})
	return rows, err
}

var _ outbox.RowFinder = (*outboxSession)(nil)

func (s *outboxSession) LastOf(
	_ context.Context, _ string, names []outbox.RowName,
) (last outbox.Row, err error) {
	err = s.run(func(d *database) {
		for _, row := range d.keptAfter(0, len(d.kept)) {
			name := outbox.RowName{ID: row.ID, Created: row.Created}
			if row.Topic != nil && slices.Contains(names, name) {
				last = row
			}
		}
	})
	return last, err
}

func (s *outboxSession) UpTo(
	_ context.Context, _ string, last int64, limit int,
) (rows []outbox.Row, err error) {
	err = s.run(func(d *database) {
		rows = slices.DeleteFunc(d.keptAfter(0, len(d.kept)),
			func(row outbox.Row) bool { return row.Topic == nil || row.Number > last })
	})
	slices.Reverse(rows)
	return rows[:min(limit, len(rows))], err
}

func (s *outboxSession) Topics(context.Context) ([]string, error) {
	return []string{resentTopic}, nil
}

func (s *outboxSession) CountBetween(_ context.Context, after, last int64) (n int64, err error) {
	err = s.run(func(d *database) {
		n = int64(len(d.keptAfter(after, len(d.kept))) - len(d.keptAfter(last, len(d.kept))))
	})
	return n, err
}

// keptAfter returns the first kept rows with a higher number, addressed to resentTopic.
func (d *database) keptAfter(number int64, limit int) (rows []outbox.Row) {
	for _, n := range slices.Sorted(maps.Keys(d.kept)) {
		if n > max(number, d.expiredTo) && len(rows) < limit {
			row := d.kept[n]
			if row.Topic != nil {
				row.Topic = []byte(resentTopic)
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func (s *outboxSession) NextID(context.Context) (int64, bool, error) { return 0, false, nil }
func (s *outboxSession) Archive() outbox.Archive                     { return s }

func (s *outboxSession) Changed(context.Context, outbox.Receipt) (map[int64]int64, error) {
	return nil, nil // A relay asks only after a migration, and there is none.
}

func (s *outboxSession) Expire(context.Context, time.Time) (int64, error) { return 0, nil }

func (s *outboxSession) NumberAt(context.Context, time.Time) (int64, error) { return 0, nil }

func (s *outboxSession) After(
	_ context.Context, number int64, limit int,
) (rows []outbox.Row, err error) {
	err = s.run(func(d *database) {
		rows = d.keptAfter(number, limit)
		// A relay reads a single row to find its position.
		if limit > 1 && d.onlyPartition == nil && !s.restore.holes {
			s.noteResending(rows)
		}
	})
	return rows, err
}

func (s *outboxSession) Close() {
	s.db.locked(func() {
		if s.isHolder {
			s.db.holders--
		}
		if s.db.relay == s {
			s.db.relay = nil
		}
	})
}

// withContent returns the row as it announces the change with that index.
func withContent(row outbox.Row, index int) outbox.Row {
	row.Headers = fmt.Appendf(nil, `{"id": %d}`, index)
	row.Hash = int64(index) + 1
	return row
}

// changeOf returns the index of the change that a row announces.
func changeOf(row outbox.Row) int {
	var headers struct{ ID int }
	_ = json.Unmarshal(row.Headers, &headers) // They come from withContent.
	return headers.ID
}

// checkKept returns an error unless the kept rows match the records of each account in their
// order. The last record of a row is kept, and an earlier one only has its number reserved.
func (d *database) checkKept(records map[string][]int) error {
	for i, number := range slices.Sorted(maps.Keys(d.kept)) {
		row := d.kept[number]
		c := d.changes[changeOf(row)]
		sameRow := func(content int) bool { return d.changes[content] == c }
		left := records[c.account]
		if number != int64(i+1) || len(left) == 0 || !sameRow(left[0]) {
			return fmt.Errorf("kept row %d has the number %d and the change %+v", i+1, number, *c)
		}
		reserved := row.Topic == nil
		outdated := slices.ContainsFunc(left[1:], sameRow)
		if reserved != outdated || !reserved && changeOf(row) != left[0] {
			return fmt.Errorf("kept row %d has the topic %q and the content %d, for the content "+
				"%d of %+v", number, row.Topic, changeOf(row), left[0], *c)
		}
		records[c.account] = left[1:]
	}
	for account := range accounts {
		if n := len(records[fmt.Sprint(account)]); n > 0 {
			return fmt.Errorf("%d records of account %d have no kept row", n, account)
		}
	}
	return nil
}
