// Package handler holds what the handlers of all Kafka APIs share: the [Node] that they run on, its
// [Coordinators] and [Peers], the mapping of errors to codes, and the [Call] that awaits a
// coordinator. Everything here is safe for concurrent use, except a [TopicIndex].
//
// # Rules for handlers
//
// Each API has a file that is named after its key. The file's header documents the behavior, the
// versions, and any difference from Kafka.
//
// A handler takes its typed request and returns a network.Pending. It runs on the connection's
// reader, and must do everything that later requests may depend on before it returns: its wait
// runs only after all earlier responses. The byte slices of a request are valid only until its
// response is encoded.
//
// The access check removes the denied entries from a request before the handler sees it. So a
// handler may get an empty list, and must not take that for "all".
//
// A leader or a coordinator may have been deposed without noticing. So a result that ends a
// producer, moves a consumer or admits an append is returned only after a [Confirmer] has checked
// the leadership. Committed records need no such check, and a write confirms itself by committing.
package handler
