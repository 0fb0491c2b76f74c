// Package tiered copies logs to the cluster's bucket: closed segments for tiered storage (KIP-405),
// and everything up to a consistent cut for a backup. Package bucket has the formats.
//
// # Uploads
//
// A leader uploads pieces, then a manifest, and then has the controller record the manifest
// (upload.go). That is the commit point. The controller accepts only the current leader epoch, and
// only an upload that began after the last one was recorded. tiering.go and copy.go decide what to
// upload, with the pure functions of plan.go.
//
// # Points
//
// The live broker with the lowest id directs (director.go). Every leader takes each step before the
// next begins (round.go):
//
//  1. Check that a cut can succeed. Pin the logs, and note where they start.
//  2. Hold new commits, and finish the decided ones.
//  3. Read the high watermarks of the groups' topics.
//  4. Read those of all other topics, so that no group is ahead of its input or its output.
//  5. Release the commits. The cut is valid if none was decided since step 2, and if a read barrier
//     shows that no leader has changed. So safety depends on no timer.
//  6. Upload up to the cut.
//
// The director then takes the next point number in the metadata, and writes the point. That fails
// if another has taken a number since step 1, so later points never refer to earlier manifests.
//
// # Deletion
//
// Only the director deletes (collect.go). Its base is the latest point that is older than
// backup.retention.ms, or the metadata if no point is needed. An object is garbage if its upload
// can no longer be recorded, and neither the base nor anything later refers to it. That cannot
// become false again, so a deposed director and a late request do no harm.
//
// A copy of the data directories has the same cluster id. To tell them apart, the cluster keeps
// replacing a token in both the metadata and the bucket (owner.go). Whichever finds a token that it
// has not registered stops writing. When one takes over, or entries of the metadata are lost,
// nothing is deleted until the base is newer than that break.
//
// # Reads
//
// reader.go finds the chunk of an offset, and cache.go holds chunks in memory. A miss starts a
// download and returns at once.
//
// # Invariants
//
//   - A tiered piece is stable and synced on the leader's disk before its upload.
//   - A local segment leaves a tiered topic only below the end that the metadata records.
//   - No produce, commit, local fetch or follower waits for the bucket.
//
// # Concurrency
//
// A node with a bucket has one goroutine each for the token, tiering, points and deletion, one for
// the current round, and one per download. Tiering and a round add a bounded number of workers.
// What is held across a request is a channel, and all mutexes are leaves.
package tiered
