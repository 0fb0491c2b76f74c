// Package explain finds out why a group, a topic or a transactional id is stalled. It is a Kafka
// client, so the caller's ACLs apply.
//
// [Explain] has two steps. gather*.go collect the facts (facts.go). The checks then turn them into
// findings, without a request or a clock. checks.go has their table; bucket.go, clients.go,
// members.go, offsets.go, topics.go and transactions.go implement them, and text.go builds the
// commands. isolated.go tells the problem of one client from a stall.
//
//   - A check whose facts are missing is reported as not checked, never as passed.
//   - An age is the difference of two readings of one broker clock. The caller's clock is used only
//     if no node supports reports.
//   - Every text of an Explanation but its Name is safe for a terminal, and a command passes each
//     name to the shell as one word.
//   - Nothing is changed: fixes are only printed.
package explain
