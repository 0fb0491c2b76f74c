// Package cluster maintains the cluster's metadata: brokers, topics, partitions, dynamic configs,
// quotas, credentials, ACLs, delegation tokens, finalized features and producer ids. The
// [Controller] turns requests into records, hashicorp/raft commits them, and a state machine
// applies them to produce an immutable [Image].
//
// # From a request to an image
//
//	request -> Controller.propose -> decider (pure) -> response, records
//	records -> one raft entry -> fsm.Apply -> Image
//	response -> caller, once the image includes the records
//
// One goroutine makes all decisions while this node is the leader. It collects the waiting
// requests, decides each against the image that the previous ones would produce, and writes all
// their records as one entry. Deciding has no side effects, so a decision counts only if its entry
// is committed. A caller that receives a successful response sees its change in the image.
//
// Readers call [Controller.Image] and [Controller.Changed], which never wait for the disk.
// Successive images share unchanged data, and [Image.Since] lists their differences.
//
// # Terms
//
// An entry carries the raft term in which its records were decided. The state machine ignores an
// entry that was appended in a different term: another leader may have written in between, so the
// decision may be based on a stale image. A new leader waits for a barrier before it decides, so
// that its image includes every committed entry. It does the same after a failed write, whose
// outcome is unknown until then.
//
// # One voter or several
//
// [Open] chooses an implementation of voting. The only voter triggers its own election, so it leads
// within a millisecond and raft's timers stay idle (singlevoter.go). While its disk is full,
// changes fail with a retriable error and reads continue. Each of its starts raises all leader
// epochs with one record.
//
// In a cluster (member.go), package quorum forms the quorum, elects and changes the voters
// (voters.go). A node rejects proposals with NOT_CONTROLLER unless it is the active controller.
// That node also tracks the brokers' sessions in memory (sessions.go), and steps down if it cannot
// write.
//
// # Management
//
// Operators' commands (commands.go, invitations.go) only change the intentions (intentions.go). The
// active controller's manager (manager.go) works towards them on its own goroutine: balancer.go
// surveys the image and the brokers' loads for package balance, and proposes its reassignments,
// each of which is decided again. Its timers are in memory, so a new controller starts them anew.
// room.go tells from the loads what a broker may still get.
// recover.go revives a cluster from one stopped member. Neither gives up a node whose addresses
// answer (silence.go).
//
// mirror.go holds the state of a cluster that copies another. Its director runs on a broker.
// bucket*.go record what brokers have uploaded, and backup.go is the metadata of a backup.
//
// # On disk
//
// Package raftstore stores and verifies raft's log and snapshots. This package defines their
// content, which formats.md in this directory specifies. A record has the bytes that it has in
// KRaft's metadata log. An unknown version, type or tag stops the state machine, because skipping
// it would leave the metadata incomplete. legacy.go reads entries of version 1.
//
// [Open] restores the newest intact snapshot and replays the later entries. The result is either
// the complete metadata or a [DamageError], which [Salvage] and [Rebuild] resolve.
//
// # Invariants
//
//   - An image depends only on the entries up to its Index. Replaying its snapshot yields the same
//     image.
//   - Topic ids are never reused. A name is free once its topic is deleted. An undeleted topic has
//     its old id, and higher epochs; see deleted.go.
//   - All producer ids below the image's next id are allocated. A block is committed before any of
//     its ids is used. A new controller skips the ids that a lost history may have issued.
//   - A restarted broker never leads a partition in a leader epoch from before its restart.
//   - A partition has a leader exactly if its ISR is not empty. Each member of its ISR and ELR
//     holds all committed records; see elect.go.
//   - A partition waits for a fenced member of its ELR, even if its last leader is back from an
//     unclean stop. Without an ELR, the longest log leads; see longestlog.go.
//
// # Files
//
// Start with image.go and controller.go. Each kind of decision has a file, such as createtopics.go.
// record.go and entry.go define the formats, and edit.go replays them.
package cluster
