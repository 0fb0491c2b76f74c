// Package balance decides where replicas belong and which nodes are voters. The controller's
// balancer and the commands that plan reassignments both use it, so their plans agree. Its
// functions are pure, and equal inputs yield equal results.
//
// [Plan] returns all reassignments that a cluster needs, by these goals in order:
//
//  1. Replace the replicas of a lost node or directory, unless more than a third of the nodes are
//     away.
//  2. Empty the draining nodes, and give each partition its replication factor.
//  3. Spread each partition over racks.
//  4. Balance the disk usage, and then the number of each topic's replicas.
//  5. Balance the leaders by traffic, which only reorders replicas.
//
// With Cluster.Now it returns the next reassignments, which the caller starts before it plans
// again. [NextVote] returns one change of the voters.
//
// # Invariants
//
//   - Only an operator's plan lowers the number of replicas, and a partition without a leader is
//     never reassigned. So no plan discards a last copy.
//   - A node gets no replica while it is away, cordoned or draining. Only an operator's plan fills
//     a node beyond its Room.
//   - An unknown size is not zero. A copy waits until its size and its node's Room are known,
//     unless the node has TakesUnmeasured.
//   - A reassignment prefers a leader with a [Loss] only if each live replica has one, and never
//     for goal 5.
//   - Plans end. Each reassignment for goals 3 to 5 lowers a sum of squares, and raises no sum of
//     an earlier goal. The sums are over replicas per rack, bytes beyond the tolerance, replicas
//     per topic, replicas, and traffic.
//
// plan.go has goals 1 to 3, balancing.go goals 4 and 5, requested.go an operator's plans, loss.go
// the replicas that should not lead, and voters.go the voters.
package balance
