// Package quorum runs hashicorp/raft as one of several static voters. It forms the quorum, carries
// raft's messages, and watches the other voters. The content of entries is opaque to it.
//
// # Identity
//
// A voter is a node id and a random directory id, which is stored with its votes before any peer is
// dialed. Raft's configuration holds both, as the address "id/directory", and a voter accepts only
// the messages that are meant for its directory. So a node whose disk was emptied can neither vote
// nor acknowledge under its old name. It joins as a new voter after [Member.Forget].
//
// The first configuration needs the directory ids of all voters, so all must be running for it. The
// voter with the lowest id writes it; if that fails, the next one does. Network addresses come from
// the settings and may change.
//
// # On the wire
//
// A stream is a connection to a controller listener, after TLS and SASL:
//
//	caller:  | protocol.StreamMagic | length u16 | hello, JSON |
//	callee:  | length u16 | status, JSON |
//
// Unless the status is a refusal, raft's own protocol follows if the hello names a directory.
// Otherwise the stream is a watch: the callee sends its status at each change, and four times a
// second as its pulse.
//
// # Failure detection
//
// Each voter watches every voter. When a watch breaks, it dials again at once. A refused connection
// means that the process is gone. If that was the leader, the others start an election without
// waiting for raft's timers, one after the other in the order of their ids. A voter skips its turn
// once another has begun, unless that one's log is shorter. A wrong suspicion costs an election and
// never data.
//
// # Suspicion
//
// A pulse carries the faults of the sender's disks and the nodes from which it gets no answer. Each
// voter explains these complaints by as few nodes as possible, and finds no suspect unless a
// majority remains without complaints. Silence is measured in time for which the listener has run.
//
// The leader's verdict counts. It travels in the pulses, so a suspect learns of it as long as it
// hears any node. The healthy majority refuses raft's messages from a node that is certainly at
// fault, and replaces it if it leads. That only drops messages, so raft's safety is unaffected.
//
// # Concurrency
//
// A [Member] is safe for concurrent use. Member.mu and streams.mu are leaves.
package quorum
