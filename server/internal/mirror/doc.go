// Package mirror makes a new cluster a copy of another, the source, and promotes it. The copy has
// the source's bytes, including the coordinators' topics. So a promotion is a restart: no offset or
// producer id is translated. The mirror only reads the source.
//
// # Copying
//
// The local leader of each partition fetches from the source's leader, and the local followers
// replicate as usual (copier.go, fetcher.go, append.go; partition/mirror.go). Before it appends, it
// compares the end of its log with the source (verify.go, compare.go). A compacted log that may
// have missed tombstones is copied again beside the old one (tombstones.go, recopy.go). So is one
// whose gaps are due to records that the source has lost before they were copied (witness.go). The
// director decides when such a copy replaces the log (hold.go, install.go, reserves.go). What the
// copy lacks of that log is counted first (shortfall.go). Records that the source deletes early are
// set aside, and named for the grace period (earlytrims.go, grace.go, sizedlogs.go).
//
// One broker directs the mirror: the leader of cluster.MirrorSamples. It has the controller copy
// topics, settings and ACLs (settings.go, topics.go, access.go, deleted.go, anchor.go, renames.go),
// and calls the other brokers (calls.go, poll.go). Divergences and deleted topics are remembered in
// the metadata (memory.go). Each change names the version of cluster.Mirror that it was made for,
// so a deposed director cannot undo its successor's.
//
// The source's mistakes must not reach the copy at once. Settings that keep less wait for a
// comparison, for all its brokers, and for a grace period (doubts.go, agreement.go, postponed.go,
// limits.go). No default of either cluster changes what a topic keeps (defaults.go). A log whose
// gaps the source has filled again is copied anew (thinned.go, gaps.go). The copied ACLs never
// allow more than the source has (confine.go, rights.go, suspension.go, untrimmed.go). Both also
// hold while the settings cannot be copied (guard.go). Records wait for ACLs that are held up
// (gate.go). A node whose clock is ahead of the source's removes nothing (clock.go).
//
// # Samples and consistent points
//
// Partitions are copied independently, so one may hold a commit marker while another lacks that
// transaction's records. Each second, the director takes a sample of the source's high watermarks
// (director.go, schedule.go). Once the mirror has committed it, the leaders read what lies between
// it and the previous one (txnranges.go). The ledger matches those records and markers with the
// commits of the transaction log (ledger.go), and finds a consistent point between the two samples
// at which every transaction is whole or absent (point.go). Both steps are pure. The director
// appends each ledger to cluster.MirrorSamples, and takes the next sample only after that. A sample
// counts only if its records came over connections that are older than it (nodestates.go,
// connections.go), and from the same processes of the source (identity.go, onequorum.go,
// whereabouts.go). Records that the source does not commit are named (uncommitted.go), and so are
// those that too few replicas of the mirror have (unreplicated.go). A point ends once a log has
// been shorter than it (refills.go), or the ledgers or the metadata have gone back in time
// (ledgerlog.go, oldmetadata.go).
//
// # Promotion
//
// A cutover waits until the source stands still, and compares the mirror with it (cutover.go). Its
// consistent point is that state. A failed comparison of all records prevents it (unverified.go).
// So does a replica in which a read has failed, also before a restart (faults.go). The internal
// topics are read for that (reread.go). Every replica must be on its disk (durable.go).
//
// A forced promotion takes the ledger's consistent point, and empties the transaction log
// (forced.go). If it keeps all records instead, it lowers the offsets of groups that are ahead of
// them (rewind.go). It adds a long outage to the limits of ages (outage.go). Either way
// (promote.go, seal.go):
//
//  1. One metadata entry holds the consistent point and raises the leader epochs. This is the
//     commit point.
//  2. Each leader truncates its log before it leads, and the followers truncate by divergence.
//     After a forced promotion, the leader ends each open transaction with a marker.
//  3. Once every ISR has done so, a second entry admits clients and loads the coordinators.
//
// A new leader or director repeats step 2.
//
// # Invariants
//
//   - Until the promotion, each log is a prefix of the source's committed log, apart from
//     compaction and deletion.
//   - No replica compacts or deletes at or above the floor of a committed ledger, because the
//     consistent point may remove the records that would justify it.
//   - While a leader has a ready copy, its log takes no appends. That copy ends as the log, or is
//     set aside.
//   - Every producer id that was copied is below those that the promoted cluster issues.
//
// # Concurrency
//
// A node has one goroutine that starts and stops the others: three for the copier, one per fetcher,
// two that read replicas for damage, and one for the director. director.turn is held across calls
// to other nodes, which it exists to serialize. Mirror.sealing, offsetTables, progress.writing and
// copier.mu are acquired in this order, before the locks of a partition. The other locks are
// leaves.
package mirror
