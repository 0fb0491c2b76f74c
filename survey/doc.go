// Package survey holds the questions that people ask of a cluster, and the actions that they take.
// It is a Kafka client, so the console, its JSON and the commands give the same answers, on one
// node and on several, under the caller's ACLs. Results are plain structs with JSON tags.
//
//   - Every function takes a [Cluster], keeps no state outside a [Counter], and is safe
//     for concurrent use.
//   - Requests are batched by node, never sent for each topic or group.
//   - Nodes are asked concurrently. One that does not answer within [NodeTimeout] is a [Silence] in
//     the result, not an error.
//   - What Kafka's APIs do not tell comes from [Report].
package survey
