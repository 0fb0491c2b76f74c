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

// takeoverID is the id of the row with which an operator lets one database decide for another. It
// names both, so that a copy of the row has no effect in a third.
func takeoverID(application, from, to string) string {
	return application + " from " + from + " to " + to
}

// takeover returns the statement that adds that row.
func (t *table) takeover(from, to string) string {
	quote := func(s string) string {
		return "E'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(s) + "'"
	}
	return fmt.Sprintf("INSERT INTO %s VALUES (%s, %s, '', 0, true);",
		t.name, quote(takeoverID(t.application, from, to)), quote(t.application))
}

// A view is the table as one sweep has read it.
type view struct {
	application, origin string
	rows                map[string]row
}

// decides reports whether the table holds the decisions of a writer.
func (v *view) decides(id string) bool {
	origin := originOf(v.application, id)
	r, hasRow := v.rows[id]
	_, takenOver := v.rows[takeoverID(v.application, origin, v.origin)]
	return origin == v.origin || origin == noOrigin && hasRow && !r.loaded || takenOver
}
