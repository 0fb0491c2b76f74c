// Package twophase writes rows in PostgreSQL and records in topics atomically: after any crash,
// read_committed consumers get the records of exactly those calls of [DB.Do] whose rows have
// committed. It works with any database/sql driver for PostgreSQL. The brokers must allow
// transactions without a timeout; docs/databases.md is the guide.
//
// # Protocol
//
// A DB has a pool of writers. Each has a transactional id that is never reused, and a row in the
// table twophase_writers. After the caller's function, Do
//
//  1. stores the writer's epoch and the numbers of its records, unless the row is closed,
//  2. produces the records, and checks that they carry that epoch,
//  3. commits in the database, which is the commit point, and
//  4. commits on the broker.
//
// In transaction version 2 (KIP-890), an epoch names one transaction. So the row says whether the
// writer's open transaction must commit.
//
// Any instance may settle a writer at any time. It closes the row, which waits for a running step 3
// and prevents a later one. Then it commits the open transaction if that has the stored epoch, and
// otherwise aborts it. Every instance does so for closed rows and for transactions that stay open.
// It finds those through the rows, and by listing them on the brokers.
//
// Brokers that have gone back in time may have only a part of a transaction. So before it commits,
// an instance counts the records with DescribeProducers, and aborts if some stay missing. A writer
// whose connection fails during a transaction leaves step 4 to such an instance.
//
// A writer's id names its database. An instance on a copy of that database sees the same rows, but
// settles only those of the writer's transactions that an operator has handed over to the copy.
//
// When a writer ends, its row becomes a mark, which stays as long as the brokers know its id. So
// each side has evidence of the other's commits, and a periodic audit compares them.
//
// # Non-obvious
//
//   - Settling never sends InitProducerId. That would abort whichever transaction is open, also one
//     that a deposed coordinator has not described. EndTxn names its transaction.
//   - For the same reason, a writer is retired once an InitProducerId has gone unanswered: the
//     request may still arrive.
//   - A commit that succeeds may have had its wait for the standbys cancelled. So a second commit
//     confirms step 3, and closing a row is confirmed in the same way; see table.confirmed.
//   - Servers from one machine image can have the same system identifier and OIDs. So a database's
//     name is random, and is kept in a row that a dump cannot copy intact.
//   - A closed row stays for an hour, because a late Produce can still open a transaction.
//   - A writer is retired before its epochs run out, so its producer id never changes.
//
// db.go has Do and the pool, writer.go the steps on the broker, table.go those in the database, and
// sweep.go the goroutine that settles writers. counts.go and retention.go count their records,
// marker.go names the database, and origin.go says which database decides. The goroutine of
// losses.go notices a side that has gone back in time, and with topics.go a single topic.
package twophase
