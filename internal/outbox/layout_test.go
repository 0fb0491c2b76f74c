package outbox

import (
	"fmt"
	"strings"
	"testing"
)

// layoutOf takes the names of the columns in their order, with - for a dropped one.
func layoutOf(table, names string) Layout {
	l := Layout{Table: table, Roles: map[string]int{}}
	for i, name := range strings.Fields("id created_at topic " + names) {
		l.Columns = append(l.Columns, strings.Trim(name, "-"))
		if isRole(name) {
			l.Roles[name] = i + 1
		}
	}
	return l
}

func TestReplacedColumnsAreFound(t *testing.T) {
	const usual = "key value partition headers"
	for _, c := range []struct {
		name, before, now string
		dumped            bool
		want              string
	}{
		{"nothing", usual, usual, false, ""},
		{"another column is renamed", "note key value", "remark key value", false, ""},
		{"replaced", usual, "key old partition headers value", false, "value:old"},
		{"replaced and dropped", usual, "key - partition headers value", false, ""},
		{"swapped", "key value new", "key old value", false, "value:old"},
		{"a name that was known", "old key value", "- key old value", false, "value:old"},
		{"a dump", "- key - value", "key value", true, ""},
		{"a dump with the same OIDs", "- key - value note", "key value note", false, ""},
		{"replaced in a dump", "- " + usual, "key old partition headers value", true, "value:old"},
		{"swapped in a dump", "key value new", "key old value", true, "value:old"},
		{"two in a dump", "key value", "k v key value", true, "key:k key:v value:k value:v"},
		{"added to a dump", usual, usual + " note", true, ""},
		{"rebuilt with a column in between", usual, "tenant " + usual, true, ""},
		{"a dump gets a role", "value", "value note key", true, ""},
	} {
		now := layoutOf("1/5/9", c.now)
		if c.dumped {
			now.Table = "2/5/9"
		}
		if got := describe(now, now.ReplacedSince(layoutOf("1/5/9", c.before))); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestReplacedColumnIsFollowedIntoADump(t *testing.T) {
	before := layoutOf("1/5/9", "- key old value")
	before.Replaced = []Replacement{{Value, 6}}
	now := layoutOf("2/5/9", "key old value")
	if got := describe(now, now.ReplacedSince(Layout{}, before)); got != "value:old" {
		t.Errorf("got %q", got)
	}
}

func describe(l Layout, replaced []Replacement) string {
	var words []string
	for _, r := range replaced {
		words = append(words, fmt.Sprint(r.Role, ":", l.name(r.Number)))
	}
	return strings.Join(words, " ")
}
