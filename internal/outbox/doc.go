// Package outbox is the database's side of the command "outbox": a PostgreSQL table whose rows
// become records. internal/outbox/relay/relay.go has the relay, and docs/databases.md is the guide.
//
// # Non-obvious
//
//   - Read starts at the lowest id every time. Transactions commit out of the order of their ids,
//     so a cursor would skip rows.
//   - A deletion must be durable before the next round, whose receipt replaces the last one.
//   - An id can return after TRUNCATE or a restore, so a row is named by its creation time too.
//   - A hot standby grants advisory locks and shows deleted rows, so only a primary is accepted.
//   - The session's settings are startup parameters. A pooler rejects those, whereas SET would leak
//     them into the application's sessions.
//
// table.go has the types, names.go the statements for people, postgres.go the session, inspect.go
// its checks of the table, and metrics.go the exporter. The package starts no goroutine.
package outbox
