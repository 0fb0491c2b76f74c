// Package assignor computes the target assignments of groups that the broker assigns: Range and
// Uniform for consumer groups (KIP-848), Simple for share groups (KIP-932) and Sticky for streams
// groups (KIP-1071).
//
// Every assignor is a pure function. It does not change its input, its result is parallel to the
// members, and no result depends on the order of a Go map. A result may share memory with the
// input, so nobody may change either. Current assignments may name partitions that are gone, or
// that another member has too.
//
// # Agreement with Kafka 4.4
//
// Racks play no part: none of Kafka's four assignors reads a member's rack or a replica's.
//
// Range gives Kafka's result. So does Uniform for differing subscriptions. There Kafka visits the
// members in the order of a Java hash table, which follows from their IDs and from the order in
// which its coordinator learnt of them (Member.Arrival, Group.Joining, Group.Peak). After a
// failover that is the order of the log, in Kafka and here. The exception is a bucket with more
// than eight IDs, which Java turns into a tree; random IDs do not get there.
//
// For equal subscriptions, Uniform gives each member as many partitions as Kafka does. They are the
// same ones too, unless the result depends on one of these, which are not part of the input:
//
//   - A member must give up partitions, and two of its topics, or two of its partitions of one
//     topic, share a bucket. Their order is that in which earlier assignments inserted them. A
//     table has at least 16 buckets, so partitions collide only in topics of more than 16.
//   - Two subscribed topics share a bucket by name and by ID. Their order is the client's.
//   - Subscribed topics that do not exist make the table of topics larger. That takes twelve names,
//     and the size depends on the version of Java; this package follows Java 17.
//
// In tests/assignors, 3% of the assignments are such cases, and 0.6% differ from Kafka's.
//
// Simple and Sticky follow Kafka's rules and quotas, but break ties between partitions, processes
// and tasks by name and number where Kafka follows hash order.
package assignor
