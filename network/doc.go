// Package network serves Kafka's request/response protocol on stream connections. It accepts
// connections, reads and decodes requests, bounds their memory, and writes responses in request
// order. A [Handler] supplies the responses.
//
// # Stages of a request
//
//	reader:  read frame -> route -> decode -> handle --ready-------------------> write
//	                                            |
//	writer:                                     +--must wait--> queue -> wait -> write
//
// Each connection has a reader goroutine. It runs handlers one at a time, in request order. A
// handler that has to wait returns a [Pending], which the reader queues for a writer goroutine, so
// the waits of pipelined requests overlap. While the queue is empty the reader writes responses
// itself, and requests that arrived together share one write.
//
// A handler may [Upgrade] its connection. The reader then passes all requests to the [Duplex],
// whose own goroutine writes the responses.
//
// On a listener with [TLS] or [SASL], the reader first authenticates the peer and records it in the
// [Session]. Until then only ApiVersions reaches the handler, with an empty principal. Only a plain
// TCP socket uses sendfile.
//
// # Limits
//
//	one request            Options.MaxRequestBytes     frame.go
//	all requests           Options.MaxQueuedBytes      memory.go
//	large requests         maxAdmittedBytes            admission.go
//	pipelined requests     maxPipelined                conn.go
//	connections, idleness  Limits                      connset.go
//	peers without a login  LoginOptions                pending.go
//	connection rates       ConnectionRate              rate.go
//	repeated results       MaxRepeatedBytes            responsebudget.go
//
// # Concurrency
//
// Each listening socket has an acceptor goroutine, and each connection a reader. The writer starts
// with the first request that waits, and ends after the reader, once the queue is empty. Up to 256
// goroutines hold sockets that exceed a connection rate. On Linux, one more keeps the runtime's
// sysmon awake under light load. Timer callbacks close idle connections and expire logins and
// admission slots.
//
// No lock of this package is held during a handler, a write or a wait. admissionSlot.mu is acquired
// before memoryPool.mu, and connSet.mu before pendingSet.mu; the other locks are leaves.
//
// # Files
//
// Start with handler.go and conn.go. service.go, listener.go and connset.go manage the lifecycle;
// login.go, sasl.go and pending.go authenticate; frame.go, mute.go and silence.go read;
// framewriter.go and records.go write; scheduler.go tunes the Go scheduler.
package network
