package main

import (
	"flag"
	"strings"

	"oncelog/inspect"
	"oncelog/internal/vfs"
)

var dumpCommand = command{
	name:    "dump",
	usage:   "[flags] FILE...",
	summary: "print files of a partition as kafka-dump-log does",
	details: `It reads .log, .index, .timeindex, .txnindex and .snapshot files, and the
.checkpoint files of Kafka's metadata log. Given raft/metadata.db, it lists
topics, users, ACLs, tokens and quotas.`,
	setup: setupDump,
}

func setupDump(p *process, fs *flag.FlagSet) func([]string) int {
	var o inspect.DumpOptions
	fs.BoolVar(&o.Deep, "deep-iteration", false, "print records too, not only batches")
	fs.BoolVar(&o.Contents, "print-data-log", false, "print the keys and values of records")
	fs.BoolVar(&o.SkipMetadata, "skip-record-metadata", false, "omit record metadata")
	fs.BoolVar(&o.VerifyOnly, "verify-index-only", false,
		"check indexes against their log without printing them")
	fs.BoolVar(&o.SanityOnly, "index-sanity-check", false,
		"print only whether a broker would rebuild an index at startup")
	sizeVar(fs, &o.BatchBytes, "max-message-size", 0,
		"the largest batch that an index entry may point to, a `SIZE` (default 5242880)")
	sizeVar(fs, &o.MaxBytes, "max-bytes", 0, "read at most this `SIZE` of each log (default all)")
	files := fs.String("files", "", "the files as a comma-separated `LIST`")
	decoder := func(name, topic string, d inspect.Decoder) {
		fs.BoolFunc(name, "decode the records of "+topic, func(string) error {
			o.Decoder = d
			o.Contents = true
			return nil
		})
	}
	decoder("offsets-decoder", "__consumer_offsets", inspect.DecodeOffsets)
	decoder("transaction-log-decoder", "__transaction_state", inspect.DecodeTransactions)
	decoder("share-group-state-decoder", "__share_group_state", inspect.DecodeShareGroups)
	decoder("cluster-metadata-decoder", "Kafka's __cluster_metadata", inspect.DecodeMetadata)
	return func(names []string) int {
		if *files != "" {
			names = append(strings.Split(*files, ","), names...)
		}
		if len(names) == 0 {
			return p.usageError("no files")
		}
		if err := inspect.Dump(vfs.OS, names, o, p.stdout, p.stderr); err != nil {
			return p.fail(1, err)
		}
		return 0
	}
}
