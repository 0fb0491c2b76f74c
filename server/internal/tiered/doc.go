// Package tiered copies logs to the cluster's bucket: closed segments for tiered storage (KIP-405),
// and everything up to a consistent point for a backup. Package bucket has the formats and the
// rules of deletion.
//
// # Histories
//
// Each node checks that the cluster's history in the bucket is still its own (link.go). The live
// broker with the lowest id directs: it writes the catalogs (history.go), begins a new history when
// another copy of the cluster has written (parting.go), and deletes and verifies (janitor.go).
//
// # Tiers
//
// A leader uploads pieces, then a manifest, and then has the controller record the manifest
// (upload.go). That is the commit point. The controller accepts only the current leader epoch and
// history, and only an upload that began after the last one was recorded. tiering.go finds the
// work. reader.go finds the chunk of an offset, and cache.go holds chunks in memory. A miss starts
// a download and returns at once.
//
// # Backups
//
// The director (backups.go, conductor.go) has every leader take each step before the next begins
// (round.go):
//
//  1. Check that a consistent point can be found. Pin the logs, and note where they start.
//  2. Hold new commits, and finish the decided ones.
//  3. Read the high watermarks of the groups' topics.
//  4. Read those of all other topics, so that no group is ahead of its input or its output.
//  5. Release the commits. The consistent point is valid if none was decided since step 2, and if a
//     read barrier shows that no leader has changed. So safety depends on no timer.
//  6. Upload what the last backup lacks, in packs (copier.go, copyjob.go, packer.go).
//
// The director then writes the catalog, which is the commit point. That fails if another backup or
// a full catalog was written since step 1. internal/bucket/formats.md has the steps for the
// catalog.
//
// # Restores of topics
//
// Any broker plans a restore, and has the controller create the topic (restorerequest.go). Clients
// can neither read nor write it. The director commits the groups' offsets (restoredirector.go).
// Each leader then appends what its log lacks (restorer.go). Once all are done, one entry admits
// the clients, unless a leader has changed. No catalog expires meanwhile.
//
// The decisions are pure, in schedule.go, succession.go, backupplan.go and tierplan.go.
//
// # Invariants
//
//   - A tiered piece is stable and synced on the leader's disk before its upload.
//   - A local segment leaves a tiered topic only below the end that the metadata records. Its
//     object is checked first (guard.go, held.go), and uploaded again if it is damaged (mend.go).
//   - No produce, commit or local fetch waits for the bucket. A follower that would skip tiered
//     records waits for their check, as long as the bucket answers.
//
// # Concurrency
//
// A node with a bucket has one goroutine each for the check, tiering, both guards, held segments,
// catalogs, backups, the janitor and both parts of restores, one for each restored partition, one
// for the current round, and one per download. Tiering, the guards, held segments and a round add a
// bounded number of workers.
//
// What is held across a request is a semaphore, and all mutexes are leaves, except that
// backups.mu precedes problems.mu.
package tiered
