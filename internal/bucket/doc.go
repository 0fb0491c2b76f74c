// Package bucket defines what a cluster keeps in its bucket, and restores a node from that alone.
//
// # Objects
//
// Objects are immutable. All numbers in keys have 16 hex digits.
//
//	<cluster id>/<topic id>/<partition>/<index>-<leader epoch>-<random>.log       a Piece
//	<cluster id>/<topic id>/<partition>/<index>-<leader epoch>-<random>.json.gz   a Manifest
//	<cluster id>/points/<number>-<time>.json.gz                                   a Point
//	<cluster id>/owner/<number>-<random>                                          a token
//
// index is that of the metadata image at which the upload began. A piece is a range of batches,
// unchanged. In a tiered piece an [Index] follows them:
//
//	| chunks int32 | per chunk: next offset, end position, timestamp int64, CRC-32C | aborted |
//
// aborted has the entries of a .txnindex. A manifest holds the checksums of its pieces, and gzip
// that of a manifest or a point. So every byte that is read is checked.
//
// # Restore
//
//  1. Read the point and its metadata, and check the directories.
//  2. Write JournalFile. From then on the node does not start, and a repetition resumes.
//  3. Download each partition into a hidden directory, abort its open transactions, and rename it.
//  4. Write the checkpoints, with which the first start derives the producers from the logs.
//  5. Create the metadata, with a new cluster id.
//  6. Remove the journal. This is the commit point.
//
// # Files
//
// keys.go, manifest.go, piece.go and point.go have the formats. download.go reads and verifies a
// point, and restore.go makes a node of it.
package bucket
