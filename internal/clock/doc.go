// Package clock provides the time of one broker, which a test can move forward. State that ages,
// such as sessions, transactions and records, reads this clock. Timeouts of the network, of
// replication and of raft read the real one.
//
// The clock has no timers. After a jump, its caller wakes whatever may have become due.
package clock
