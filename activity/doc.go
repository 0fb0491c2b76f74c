// Package activity records who is connected to this node, what they do, and what has gone wrong for
// them lately. It answers report.KindClients. Each connection has its own record, which is added to
// its client's entry among the departed when it closes.
//
//   - A request takes only the lock of its own connection, and allocates only for a name that is
//     new to it. The tracker's lock is taken at a connection's first request and at its end.
//   - Everything is bounded: names are cut, each list of a connection has a limit, and the departed
//     have one in bytes, beyond which those that left first are forgotten.
//   - There is no goroutine and no timer. What is older than an hour is dropped at the next close
//     or report.
//   - Both locks are leaves.
package activity
