// Package relay copies the rows of an outbox table to Kafka exactly once, for the command "outbox".
// relay.go has its loop, rows.go turns rows into records, and producer.go commits them together
// with a receipt. holds.go deals with bad rows, recover.go with a side that has gone back in time,
// and returned.go with sent rows that are still in the table. adopt.go decides whether a receipt
// is the table's, and gaps.go finds lost rows. Package outbox is its database.
package relay
