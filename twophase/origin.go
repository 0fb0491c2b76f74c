package twophase

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
)

// A transactional id is APPLICATION-ORIGIN.RANDOM. The origin names the database that decides for
// the writer. An id of v0.5.0 is APPLICATION-RANDOM, and the database that wrote its row decides.
// Nobody else's application can have such an id, because the parts after the name have no hyphen.

const (
	originLength = 12
	// noOrigin stands for the database of a writer of v0.5.0.
	noOrigin = "unnamed"
)

var idSuffix = regexp.MustCompile(fmt.Sprintf(`^(?:([0-9a-f]{%d})\.)?[A-Z2-7]{26}$`, originLength))

func newID(application, origin string) string {
	return application + "-" + origin + "." + rand.Text()[:26]
}

// originOf returns the origin in a transactional id, or "" if the id is not the application's.
func originOf(application, id string) string {
	suffix, ok := strings.CutPrefix(id, application+"-")
	match := idSuffix.FindStringSubmatch(suffix)
	switch {
	case !ok || match == nil:
		return ""
	case match[1] == "":
		return noOrigin
	}
	return match[1]
}

// takeoverID is the id of the row with which an operator lets a database decide one transaction of
// another's writer. It names the database, so that a copy of the row has no effect in a third.
func takeoverID(id, origin string) string { return id + " to " + origin }

// takeover returns the statement that adds those rows.
func (t *table) takeover(open []transaction, origin string) string {
	quote := func(s string) string {
		return "E'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(s) + "'"
	}
	var rows []string
	for _, o := range open {
		rows = append(rows, fmt.Sprintf("(%s, %s, '', %d, true)",
			quote(takeoverID(o.id, origin)), quote(t.application), o.epoch))
	}
	return fmt.Sprintf("INSERT INTO %s VALUES %s ON CONFLICT (id) DO UPDATE SET epoch = "+
		"excluded.epoch;", t.name, strings.Join(rows, ", "))
}

// A view is the table as one sweep has read it.
type view struct {
	application, origin string
	rows                map[string]row
}

// owns reports whether the table holds all decisions of a writer. Settling after a takeover writes
// the writer's row, which then no longer shows that it has come from elsewhere.
func (v *view) owns(id string) bool {
	origin := originOf(v.application, id)
	r, hasRow := v.rows[id]
	_, takenOver := v.rows[takeoverID(id, v.origin)]
	return origin == v.origin || origin == noOrigin && hasRow && !r.loaded && !takenOver
}

// decides reports whether the table holds the decision on a transaction. A dump of only the data
// does not show as one. So a writer of v0.5.0 must have left a trace of that transaction here.
func (v *view) decides(t transaction) bool {
	own := v.rows[t.id]
	isHere := originOf(v.application, t.id) != noOrigin ||
		own.closed || own.touched || own.epoch == t.epoch
	r, takenOver := v.rows[takeoverID(t.id, v.origin)]
	return v.owns(t.id) && isHere || takenOver && r.epoch == t.epoch
}
