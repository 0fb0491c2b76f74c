// Package relay copies the rows of an outbox table to Kafka exactly once, for the command "outbox".
// relay.go has its loop, rows.go turns rows into records, and producer.go commits them together
// with a receipt. holds.go deals with bad rows, and recover.go with a side that has gone back in
// time. Package outbox is its database.
package relay
