// Package outbox is the database's side of the command "outbox": a PostgreSQL table whose rows
// become records. internal/outbox/relay/relay.go has the relay, and docs/databases.md is the guide.
// formats.md specifies the receipts.
//
// # Non-obvious
//
//   - Read starts at the lowest id every time. Transactions commit out of the order of their ids,
//     so a cursor would skip rows.
//   - A read also shows commits that a crash or a failover would undo. So Confirm precedes each
//     receipt. That also makes the previous deletion durable before its receipt is replaced.
//   - The table's definition is checked after each read and within each deletion, because a
//     migration may come at any time. Those statements use subqueries, because joins are planned
//     as scans of whole catalogs.
//   - An id can return after TRUNCATE or a restore, so a row is named by its creation time too.
//   - A hot standby grants advisory locks and shows deleted rows, so only a primary is accepted.
//   - The session's settings are startup parameters. A pooler rejects or drops those, whereas SET
//     would leak them into the application's sessions.
//
// table.go has the types, names.go the statements for people, database.go the connection,
// session.go the statements of a round, inspect.go the checks of the table, and companions.go the
// tables of sent and bad rows. archive.go reads the sent rows. layout.go compares the columns with
// earlier ones, which layoutkeeper.go stores. count.go counts the sent rows, and runs.go tells
// their histories apart. verification.go stores the requests to search a topic. backlog.go and
// metrics.go report. The package starts no goroutine.
package outbox
