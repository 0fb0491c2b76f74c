// Package assignor computes the target assignments of groups that the broker assigns: Range and
// Uniform for consumer groups (KIP-848), Simple for share groups (KIP-932) and Sticky for streams
// groups (KIP-1071).
//
// Every assignor is a pure function. It does not change its input, its result is parallel to the
// members, and no result depends on the order of a Go map. A result may share memory with the
// input, so the caller must not modify either. Current assignments may name partitions that are
// gone, or that another member has too.
//
// # Agreement with Kafka 4.4
//
// Racks are ignored: none of Kafka's four assignors reads a member's rack or a replica's.
//
// Range and Uniform give Kafka's result. That of Uniform follows the order of Java's hash tables,
// and so their history:
//
//   - of the members: their IDs, and the order in which the coordinator added them (Member.Arrival,
//     Group.Sender, Group.Peak). After a failover that is the order of the log, in Kafka and here;
//   - of the topics: their names and IDs, and the order in a request (Group.Names, Group.Sender);
//   - of a member's partitions: the order in the record of its target (Target), which earlier
//     assignments have left.
//
// The tables have the sizes of Java 17. Later versions give some sets half the buckets, and Kafka
// itself then picks other partitions. Two orders are not copied, and may likewise change which
// partitions move, but not how many: that in a bucket with more than eight keys, which Java splits
// or turns into a tree, and that of a target which Range or a classic group has left.
//
// Simple and Sticky follow Kafka's rules and quotas, but break ties between partitions, processes
// and tasks by name and number where Kafka follows hash order.
//
// # Source files
//
// Start with group.go. Each assignor has its own files, and java.go reproduces Java's orders.
package assignor
