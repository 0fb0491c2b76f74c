// Package survey is the admin client behind the console and the commands. Both therefore show the
// same results, on one node and on several, under the caller's ACLs. Results are plain structs with
// JSON tags.
//
//   - Every function takes a [Cluster], keeps no state outside a [Counter], a [History] or a
//     [MoveWatch], and is safe for concurrent use.
//   - Requests are batched by node, never sent for each topic or group.
//   - Nodes are queried concurrently, one goroutine each. One that does not respond within
//     [NodeTimeout] is a [Silence] in the result, not an error.
//   - Data that Kafka's APIs lack comes from [Report].
//
// cluster.go has Cluster and the reports, route.go finds leaders and coordinators, and offsets.go
// lists offsets. counter.go and counter_index.go count the records between two offsets: lag is in
// records, because markers take offsets that no consumer commits. history.go is what a node
// records of the last hour, history_trend.go judges it, and groups_progress.go applies that to
// groups. verify*.go compare replicas. moves.go starts and lists reassignments, moves_plan.go
// and the pure moves_planner.go plan them within moves_limits.go, and moves_progress.go finds out
// how far they are and why they wait. quorum.go describes and changes the voters. records_tier.go
// finds out whether the bucket is why a read has failed. The other files are named after their
// subject.
package survey
