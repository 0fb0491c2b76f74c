// Package handler holds what the handlers of all Kafka APIs share: the [Node] that they run on, the
// mapping of errors to codes and messages, and the [Call] that awaits a coordinator.
//
// Everything here is safe for concurrent use, except a [TopicIndex].
package handler
