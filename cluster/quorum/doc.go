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
// second as its pulse, or
// health report.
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
// Suspicion covers the faults that leave a process running. A pulse reports the faults of the
// sender's disks and the nodes that do not answer it. Each voter explains these complaints by as
// few faulty nodes as possible, and finds no suspect unless a majority remains without complaints.
// Timeouts count only the time for which the observing process has run.
//
// The leader's verdict is the one that takes effect. It travels in the pulses, so a suspect learns
// of it as long as it hears any node. The healthy majority isolates a node that is certainly at
// fault: it drops that node's raft messages, and elects another leader if necessary. Dropping
// messages does not affect raft's safety.
//
// # Concurrency
//
// A [Member] is safe for concurrent use. Member.mu and streams.mu are leaves. Close ends its
// goroutines: a supervisor, an observer, a message pump and a monitor; a watch, a watch reader and
// a commit announcer for each voter; and one for each unanswered message of [Member.Confirm].
//
// # Files
//
// identity.go and handshake.go decide who may talk. watch.go, pulse.go and verdict.go detect
// failures. supervise.go forms the quorum and starts elections. transport.go and streams.go carry
// raft's messages, and stores.go handles failed writes.
package quorum
