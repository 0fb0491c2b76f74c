// Package explain finds out why a group, a topic or a transactional id stands still. It is a Kafka
// client, so it sees what its caller may see.
//
// [Explain] has two steps. The files gather*.go collect facts. The checks in checks.go then turn
// them into findings, without a request or a clock.
//
//   - A check whose facts are missing is reported as not checked, never as in order.
//   - An age is the difference of two readings of one broker clock. The caller's clock is used only
//     if no node gives reports.
//   - Every text of an Explanation but its Name is safe for a terminal, and a command passes each
//     name to the shell as one word.
//   - Nothing is changed: remedies are only printed.
package explain
