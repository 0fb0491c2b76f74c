// Package quorum runs hashicorp/raft as a voter or an observer. It forms the quorum, changes its
// members, carries raft's messages, and watches the other nodes. The content of entries is opaque
// to it.
//
// # Identity
//
// A node is an id and a random directory id, which is stored with its votes before any peer is
// dialed. Raft's configuration holds both, as the address "id/directory", and a node accepts only
// the messages that are meant for its directory. So a node whose disk was emptied can neither vote
// nor acknowledge under its old name. Its old entry must be removed before it joins again.
//
// The first configuration needs the directory ids of all voters, so all must be running for it. The
// voter with the lowest id writes it; if that fails, the next one does. A single node that has
// grown needs none: it rewrites its own entry.
//
// # Copies
//
// A snapshot or a clone of a disk has its directory id too. So each node reports the last entry
// that it has applied, and remembers how far it has seen the others. A voter that lacks such an
// entry does not lead, and a leader that meets another history stops one of the two. A process is
// a clone if its original completes a handshake after it has called.
//
// # Membership
//
// Every node is in raft's configuration, so a promotion is one entry. Only voters count for a
// majority, campaign or receive the leadership. The leader admits a caller as an observer, makes
// one change at a time, and refuses one that would leave no running majority.
//
// In a static quorum, the settings name the voters and their addresses. Elsewhere an entry also
// holds the node's address and the directory id that Kafka's tools know. Unlike the metadata, the
// configuration is available before a starting node has a leader.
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
// second as its pulse, or health report. A node without a controller listener offers each voter an
// unused stream, on which the voter is then the caller.
//
// # Failure detection
//
// Each node watches the voters, and each voter every node. When a watch breaks, it dials again at
// once. A refused connection means that the process is gone; a node that offers streams is tried at
// its broker port. If that was the leader, the others start an election without waiting for raft's
// timers, one after the other in the order of their ids. A voter skips its turn once another has
// begun, unless that one's log is shorter. A wrong suspicion costs an election and never data.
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
// A [Member] is safe for concurrent use. Member.mu precedes memory.mu, and the other locks are
// leaves. Close ends its goroutines: one each for elections, changes, raft's events, the status,
// raft's messages, suspicion, forks, gaps, the memory and the voters that were given up; a search
// for each bootstrap address; a watch, a watch reader, a commit announcer and at most two probes
// for each peer; and one for each unanswered message of [Member.Confirm].
//
// # Files
//
// identity.go, handshake.go and single.go decide who may talk. founding.go finds or forms the
// quorum, and configuration.go and changes.go hold and change its members. peers.go chooses whom to
// watch. watch.go, pulse.go and verdict.go detect failures, and supervise.go starts elections.
// waiting.go says why there is no leader. transport.go, followers.go, streams.go and offers.go
// carry raft's messages, snapshot.go adjusts those that overlap a snapshot, readers.go prevents a
// data race in raft, and stores.go handles failed writes. history.go, terms.go, memory.go and
// copies.go find old copies and clones, rivals.go second quorums, and vacancy.go a predecessor that
// still runs. recover.go makes a stopped node the only voter.
package quorum
