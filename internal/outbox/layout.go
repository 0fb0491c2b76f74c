package outbox

import (
	"cmp"
	"slices"
)

// A Layout says which columns of a table make its records. A migration may come while no relay
// runs, so the receipts and the database both keep the last layout. Its JSON is a stored format.
type Layout struct {
	// Name stands for the table in the header outbox.row. It outlasts a rename and a dump.
	Name string `json:"name"`
	// Table is SERVER/DATABASE/OID. The numbers of the columns hold only for that table.
	Table string `json:"table,omitempty"`
	// Columns has the names of all columns, from the number 1 on. A dropped column is "".
	Columns []string `json:"columns,omitempty"`
	// Roles has the number of each column that the relay reads, by its default name.
	Roles map[string]int `json:"roles,omitempty"`
	// Replaced has the columns that still exist, but have lost their roles to others.
	Replaced []Replacement `json:"replaced,omitempty"`
}

// A Replacement names a column that has had a role.
type Replacement struct {
	Role   string `json:"role"`
	Number int    `json:"number"`
}

// name returns the name of a column, or "" if there is none with the number.
func (l Layout) name(number int) string {
	if number < 1 || number > len(l.Columns) {
		return ""
	}
	return l.Columns[number-1]
}

// number returns the number of a column, or 0 if there is none with the name.
func (l Layout) number(name string) int {
	if name == "" {
		return 0
	}
	return slices.Index(l.Columns, name) + 1
}

// continues reports whether the numbers of an earlier layout hold. Servers from one machine image
// may agree in their OIDs, but in one table a dropped column keeps its number.
func (l Layout) continues(earlier Layout) bool {
	for i, name := range earlier.Columns {
		if name == "" && l.name(i+1) != "" {
			return false
		}
	}
	return l.Table == earlier.Table
}

// Vanished returns the roles that have had a column in an earlier layout, and have none now.
func (l Layout) Vanished(earlier Layout) (roles []string) {
	for _, c := range columns {
		if earlier.Roles[c.role] != 0 && l.Roles[c.role] == 0 {
			roles = append(roles, c.role)
		}
	}
	return roles
}

// ReplacedSince returns the columns that may have had a role in one of the earlier layouts, which
// another column has now.
func (l Layout) ReplacedSince(earlier ...Layout) []Replacement {
	var found []Replacement
	for _, e := range earlier {
		had := slices.Clone(e.Replaced)
		for _, c := range columns[topicField:] {
			had = append(had, Replacement{c.role, e.Roles[c.role]})
		}
		if !l.continues(e) {
			for i := range had {
				had[i].Number = l.number(e.name(had[i].Number))
			}
			had = append(had, l.renamedSince(e)...)
		}
		found = append(found, had...)
	}
	found = slices.DeleteFunc(found, func(r Replacement) bool {
		return l.name(r.Number) == "" || l.Roles[r.Role] == 0 || l.Roles[r.Role] == r.Number
	})
	slices.SortFunc(found, func(a, b Replacement) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Number, b.Number))
	})
	if len(found) == 0 {
		return nil
	}
	return slices.Compact(found)
}

// renamedSince returns the columns with new names that may have had a role in the layout of another
// table. A dump changes the numbers, but it keeps the order, and a column is always added last.
func (l Layout) renamedSince(earlier Layout) (found []Replacement) {
	hasRole := map[int]bool{}
	for _, number := range l.Roles {
		hasRole[number] = true
	}
	var unknown []int
	for i, name := range l.Columns {
		if name != "" && earlier.number(name) == 0 && !hasRole[i+1] {
			unknown = append(unknown, i+1)
		}
	}
	for _, c := range columns[topicField:] {
		for _, number := range unknown {
			if earlier.Roles[c.role] != 0 && number < l.Roles[c.role] &&
				l.addedWith(earlier, c.role, number) < len(unknown) {
				found = append(found, Replacement{c.role, number})
			}
		}
	}
	return found
}

// addedWith returns how many other roles must have got a new column too, if a role has had the
// column with a number. Each of them would have left a column with a new name.
func (l Layout) addedWith(earlier Layout, role string, number int) (others int) {
	for other, now := range l.Roles {
		was := earlier.Roles[other]
		if was != 0 && now > number && (was < earlier.Roles[role] || now > l.Roles[role]) {
			others++
		}
	}
	return others
}
