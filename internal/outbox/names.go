package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The columns, by their default names.
const (
	ID        = "id"
	Created   = "created_at"
	Topic     = "topic"
	Key       = "key"
	Value     = "value"
	Partition = "partition"
	Headers   = "headers"
)

type column struct {
	role, kind, constraint, comment string
	optional                        bool
}

var columns = []column{
	{role: ID, kind: "bigint", constraint: " GENERATED ALWAYS AS IDENTITY PRIMARY KEY"},
	{role: Created, kind: "timestamptz", constraint: " NOT NULL DEFAULT clock_timestamp()"},
	{role: Topic, kind: "text", constraint: " NOT NULL"},
	{Key, "text", "", "or bytea; any other type is sent as text", true},
	{Value, "text", "", "the same; NULL is a tombstone", false},
	{Partition, "integer", " CHECK (COLUMN >= 0)", "NULL: by the key", true},
	{Headers, "jsonb", " CHECK (jsonb_typeof(COLUMN) = 'object')", "", true},
}

// Names are those of a table and its columns, exactly as the catalog has them. The zero value has
// the defaults. Statements contain them only as quoted identifiers.
type Names struct {
	schema, table string
	columns       map[string]string // by role
}

// SetTable takes TABLE or SCHEMA.TABLE.
func (n *Names) SetTable(s string) error {
	schema, table, qualified := strings.Cut(s, ".")
	n.schema = ""
	n.table = s
	if qualified {
		n.schema = schema
		n.table = table
	}
	if schema == "" || n.table == "" {
		return errors.New("expected TABLE or SCHEMA.TABLE")
	}
	return nil
}

// SetColumn takes COLUMN=NAME, where COLUMN is the default name.
func (n *Names) SetColumn(s string) error {
	role, name, _ := strings.Cut(s, "=")
	if name == "" || !isRole(role) {
		return fmt.Errorf("expected COLUMN=NAME, where COLUMN is %s, %s, %s, %s, %s, %s or %s",
			ID, Created, Topic, Key, Value, Partition, Headers)
	}
	if n.columns == nil {
		n.columns = map[string]string{}
	}
	n.columns[role] = name
	return nil
}

func isRole(s string) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.role == s })
}

// quote returns an identifier. It leaves out the quotes of the default names, which are not
// reserved words.
func quote(name string) string {
	if isRole(name) || name == "public" || strings.HasPrefix(name, "outbox") &&
		strings.Trim(name, "abcdefghijklmnopqrstuvwxyz_") == "" {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// String returns the table's name in SQL.
func (n Names) String() string {
	if n.schema != "" {
		return quote(n.schema) + "." + quote(n.table)
	}
	return quote(n.Table())
}

// Table returns the table's name without its schema and without quotes.
func (n Names) Table() string { return cmp.Or(n.table, "outbox") }

func (n Names) name(role string) string   { return cmp.Or(n.columns[role], role) }
func (n Names) column(role string) string { return quote(n.name(role)) }

func (n Names) define(c column) string {
	return n.column(c.role) + " " + c.kind +
		strings.ReplaceAll(c.constraint, "COLUMN", n.column(c.role))
}

// CreateTable returns the statement that creates the table.
func (n Names) CreateTable() string {
	text := "CREATE TABLE IF NOT EXISTS " + n.String() + " (\n"
	for i, c := range columns {
		text += "    " + n.define(c)
		if i < len(columns)-1 {
			text += ","
		}
		if c.comment != "" {
			text += " -- " + c.comment
		}
		text += "\n"
	}
	// Truncation would lock the writers out after most runs of autovacuum.
	return text + ") WITH (autovacuum_vacuum_scale_factor = 0, vacuum_truncate = off);\n"
}

// CreateTables returns the statements that create the table, and those that the options need.
func (n Names) CreateTables(o Options) string {
	text := n.CreateTable() + countTable.create(n)
	for _, c := range o.companions() {
		text += c.create(n)
	}
	return text
}

// Fix returns advice with the statements that correct a row and that discard it.
func (n Names) Fix(id int64, role, value string) string {
	return "To correct the row: " + n.Correction(id, role, value) +
		" To discard it: " + n.Deletion(id)
}

// Correction returns the statement that changes a column of a row.
func (n Names) Correction(id int64, role, value string) string {
	return fmt.Sprintf("UPDATE %s SET %s = %s WHERE %s = %d;",
		n, n.column(role), value, n.column(ID), id)
}

// Deletion returns the statement that discards a row.
func (n Names) Deletion(id int64) string {
	return fmt.Sprintf("DELETE FROM %s WHERE %s = %d;", n, n.column(ID), id)
}
