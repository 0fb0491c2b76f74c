// Package balance decides where replicas and votes belong. Its functions are pure, and equal inputs
// yield equal results.
//
// [Plan] returns all moves that a cluster needs, by these goals in order:
//
//  1. Replace the replicas of a lost node or directory, unless more than a third of the nodes are
//     away.
//  2. Empty the draining nodes, and give each partition its factor.
//  3. Spread each partition over racks.
//  4. Level the fill of the disks, and then the number of each topic's replicas.
//  5. Level the leaders by traffic, which only reorders replicas.
//
// With Cluster.Now it returns the next moves, which the caller starts before it plans again.
// [NextVote] returns one change of the voters.
//
// # Invariants
//
//   - A move never lowers the number of replicas, and a partition without a leader never moves. So
//     no plan discards a last copy.
//   - A node gets no replica while it is away, cordoned or draining, or beyond its Room.
//   - Plans end. Each move of goals 3 to 5 lowers a sum of squares, and raises none of an earlier
//     goal: replicas per rack, bytes beyond the tolerance, replicas per topic, replicas, traffic.
//
// plan.go has goals 1 to 3, level.go goals 4 and 5, and voters.go the votes.
package balance
