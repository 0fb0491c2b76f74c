// Package health examines the nodes, the quorum and the replicas of a cluster. Examine collects the
// nodes' responses, and a pure diagnosis turns them into the Status that the command "cluster" and
// the console show. ExamineNode does the same for one node. The package keeps no state.
package health
