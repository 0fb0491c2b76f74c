// Package activity tracks the clients of this node, their requests and their recent errors. It
// serves report.KindClients. Each connection has its own record, which is merged into an entry for
// its client when the connection closes.
//
//   - A request takes only the lock of its own connection, and allocates only for a name that the
//     connection has not used before. The tracker's lock is taken at a connection's first request
//     and at its end.
//   - Memory is bounded. Names are truncated, and each list of a connection has a limit.
//     Disconnected clients share a limit in bytes, and the oldest are evicted first.
//   - There is no goroutine and no timer. Entries older than an hour are dropped at the next close
//     or report.
//   - Both locks are leaves.
//
// connection.go is the record of one connection, topics.go and responses.go fill it, tracker.go
// holds all records, and report.go selects from them.
package activity
