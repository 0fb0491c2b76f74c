// Package logdir implements the layout of one log directory: its lock, its file names, and the
// small files that describe the directory and its partitions. It does not read segments.
//
// # Files
//
//	.lock                              held by the process that uses the directory
//	meta.properties                    cluster, node and directory ID
//	.kafka_cleanshutdown               present only after a clean shutdown
//	registration-checkpoint            the boot marker of a cluster member
//	recovery-point-offset-checkpoint   offset checkpoints, one line per partition
//	log-start-offset-checkpoint
//	replication-offset-checkpoint
//	cleaner-offset-checkpoint
//	<topic>-<partition>/
//	    partition.metadata             topic ID
//	    leader-epoch-checkpoint        first offset of each leader epoch
//
// All but the boot marker have Kafka's formats. docs/formats.md lists every file. Checkpoints are
// text:
//
//	0
//	<number of lines that follow>
//	<topic> <partition> <offset>       in an offset checkpoint
//	<epoch> <start offset>             in leader-epoch-checkpoint, both ascending
//
// # Concurrency
//
// The package has no state and starts no goroutines. Callers serialize writes to the same file.
// The Read functions change nothing and do not need the [Lock].
//
// # Invariants
//
//   - All log directories of a node have the same cluster ID and node ID.
//   - The content of a file changes by rename, so a reader sees the old or the new version. Only
//     the boot marker is overwritten in place.
//   - Every read has a size limit.
//
// # Source files
//
// Start with filenames.go. dirlock.go and properties.go establish the directory's identity. Each
// small file's format has its own source file, such as checkpoint.go.
package logdir
