// Package queue implements the command "queue" for a share group. queue.go counts its records,
// deadletters.go reads its dead-letter topic, and redrive.go writes dead letters back to their
// topics in transactions.
package queue
