// Package bucket defines what a cluster keeps in its bucket, deletes what is no longer needed, and
// restores a node from the bucket alone. formats.md lists the objects, which are immutable.
//
// # Histories
//
// A cluster writes to one directory, its [History]. That has a chain of catalogs. Each describes
// the tiers and the last backup, either in full or as changes. A backup's records are pieces of
// packs, which its catalog lists. A tier's records are objects, which a manifest lists.
//
// A cluster that finds another's catalog at the end of its history begins a new history. So do a
// restore, a repair and a recovery. The new history shares the tiers of the old, and nothing else.
//
// # Deletion
//
// The bucket alone decides what is garbage:
//
//  1. The catalogs before a full one expire when that is older than the retention, by both the
//     stored and the current value. Age is the time that the cluster has run, so no clock matters.
//     Every catalog has the last backup, which therefore never expires.
//  2. A history never refers again to an object that it has dropped. So its oldest full catalog
//     tells which objects it needs, and which uploads it can still record.
//  3. An object is deleted if its upload can no longer be recorded and no history needs it.
//  4. Only [MarkRemoved] ends a history.
//
// # Restore
//
//  1. Read the backup, and check the directories and the tiers that stay in the bucket.
//  2. Write JournalFile. From then on the node does not start, and a repetition resumes.
//  3. Download each partition into a hidden directory, abort its open transactions, and rename it.
//  4. Write the checkpoints, with which the first start derives the producers from the logs.
//  5. If tiers stay, write the first catalog of a new history, and check that the backup exists.
//  6. Create the metadata, with a new cluster id.
//  7. Remove the journal. This is the commit point.
//
// # Files
//
// keys.go, catalogid.go, manifest.go, piece.go, scan.go and pack.go have the objects. snapshot.go,
// changes.go, state.go and load.go have the catalogs, and legacy.go what v0.5.0 wrote. histories.go
// finds a backup, topics.go a topic, and salvage.go and remains.go a tier. expire.go, collect.go
// and remove.go delete, and audit.go finds what is missing. download.go, source.go and builder.go
// read a backup, and restore*.go make a node.
package bucket
