// Package relay copies the rows of an outbox table to Kafka exactly once, for the command "outbox".
// Package outbox is its database.
//
// relay.go has its loop, rows.go turns rows into records, and producer.go commits them together
// with a receipt. holds.go deals with bad rows, layout.go with columns that have changed, and
// clock.go with a clock that is behind.
//
// recover.go repairs a side that has gone back in time: adopt.go, rename.go and successor.go decide
// which receipt is the table's, returned.go, migrated.go and spared.go deal with sent rows that are
// still in the table, bookmark.go, counts.go and gaps.go find lost rows, and debts.go has the kept
// rows that must wait.
//
// marks.go notes where each topic's records end, and topics.go watches the topics. losses.go and
// lastrecord.go judge one of them, and mend.go makes a debt of the rows that it has lost.
// lastkept.go finds the last row in a partition, and unseen.go looks for the rows before that.
// verify.go looks for all kept rows of a topic, and missing.go deals with a topic that is gone.
package relay
