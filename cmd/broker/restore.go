package main

import (
	"context"
	"errors"
	"flag"
	"io"
	"math"
	"strings"

	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

func restoreCommand() command {
	return command{
		name:    "restore",
		usage:   "[URL] [flags]",
		summary: "make a new node from a backup, or bring back one topic",
		details: `With --topic, the running cluster restores that topic from its bucket, with its
offsets, its settings and the offsets of its groups. It takes the last backup
that has the topic. Clients wait until the topic is complete. That needs ALTER
on the cluster.

Otherwise the command makes a single node, whose directories must be empty. It
gets the topics, groups, settings, users and ACLs of the backup, and a new
cluster id. Transactions that were open are aborted. Tiered records stay in the
bucket if the node has it for tiered storage too. To finish an interrupted
restore, run the command again. A bucket of "backup setup" becomes the node's,
with the login and the keys of this command, so backups go on.

On a machine with the package, run it with sudo. It restores the service and
starts it, unless the service has ever had a topic. The service stays stopped if
the output asks for a step before the start.

The node is secured if "oncelog secure" had set up the old cluster, or the node
itself. It keeps the old cluster's authority if you pass the recovery key, or if
the bucket is encrypted.

` + bucketDetails + `

Examples:
    oncelog restore --topic orders
    oncelog restore --topic orders --as orders-old --at 2h
    oncelog restore s3://logs/prod --login s3.env --key-file bucket.key
    oncelog restore --config server.properties
    oncelog restore file:/mnt/backup --set log.dirs=data --at 2027-01-08T09:13Z`,
		setup: setupRestore,
	}
}

type restoreFlags struct {
	bucketFlags
	topic, as, recoveryKey           string
	topicSet                         settings
	download, keepTiered             bool
	noBucket, noStart                bool
	tiers, partial, dryRun, showJSON bool
	skipOffsets                      uint
}

func setupRestore(p *process, fs *flag.FlagSet) func([]string) int {
	var f restoreFlags
	var t target
	f.define(p, fs)
	t.defineAddress(fs)
	fs.Func("topic", "restore only the topic `NAME`, into the running cluster",
		func(name string) error {
			if name == "" || f.topic != "" {
				return errors.New("expected one name")
			}
			f.topic = name
			return nil
		})
	fs.StringVar(&f.as, "as", "", "with --topic: give it another `NAME`")
	fs.Var(&f.topicSet, "topic-set", "set `key=value` on all topics but the internal; repeatable")
	fs.BoolVar(&f.download, "download", false, "also download the tiered records")
	fs.BoolVar(&f.keepTiered, "keep-tiered", false,
		"leave the tiered records of a backup by v0.5.0 in the bucket, if its cluster is gone")
	fs.BoolVar(&f.partial, "partial", false, "go on without what is damaged, and list that")
	fs.BoolVar(&f.tiers, "tiers", false,
		"restore the tiered records and the topics, without a backup")
	fs.UintVar(&f.skipOffsets, "skip-offsets", 0,
		"leave `N` offsets of each partition unused, so that none names two records")
	pathFlag(fs, &f.recoveryKey, "recovery-key", recoveryKeyUsage)
	fs.BoolVar(&f.noBucket, "no-bucket", false,
		"do not make this the node's bucket, although it was that of \"backup setup\"")
	fs.BoolVar(&f.noStart, "no-start", false, "leave the service of the package stopped")
	fs.BoolVar(&f.dryRun, "dry-run", false, "only print what would be done")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		f.showJSON = *asJSON
		switch {
		case f.download && f.keepTiered:
			return p.usageError("--download and --keep-tiered exclude each other")
		case f.tiers && !f.At.IsZero():
			return p.usageError("--tiers takes the latest state, so it excludes --at")
		case f.skipOffsets > math.MaxInt32/2:
			return p.usageError("--skip-offsets is at most %d", math.MaxInt32/2)
		case f.topic == "" && (f.as != "" || t.remote() || t.profile != ""):
			return p.usageError("--as and the flags that name a cluster need --topic")
		case f.topic != "" && (len(args) > 0 || f.tiers || f.download || f.keepTiered):
			return p.usageError("--topic reads the cluster's own bucket, so it takes no URL, " +
				"--tiers, --download or --keep-tiered")
		case f.topic != "" && f.recoveryKey != "":
			return p.usageError("--topic needs no --recovery-key")
		case f.topic != "":
			return p.restoreTopic(&f, &t)
		}
		return f.use(p, args, func(ctx context.Context) error { return p.restoreNode(ctx, &f) })
	}
}

func (f *restoreFlags) topicConfigs() map[string]string {
	configs := map[string]string{}
	for _, s := range f.topicSet {
		key, value, _ := strings.Cut(s, "=")
		configs[key] = value
	}
	return configs
}

// findSource returns the backup, or with --tiers the last catalog.
func (f *restoreFlags) findSource(ctx context.Context) (bucket.Backup, error) {
	if !f.tiers {
		return f.Find(ctx, f.store)
	}
	last, err := f.FindLatest(ctx, f.store)
	if err == nil && last.Key == "" {
		err = errors.New("the bucket has no catalog: check its URL")
	}
	return bucket.Backup{Key: last.Key}, err
}

func (p *process) printRestored(w io.Writer, r *bucket.Restored, o *bucket.RestoreOptions) {
	restored := "Restored"
	downloaded := "Downloaded"
	aborted := "Aborted"
	if o.DryRun {
		restored = "It would restore"
		downloaded = "It would download"
		aborted = "It would abort"
	}
	tiered := ""
	if r.Tiered > 0 {
		tiered = "; " + prose.Bytes(r.Tiered) + " stay tiered"
	}
	printLine(w, "%s %s into %s: %s, %s, %s. %s %s%s.", restored, bucket.FormatTime(r.Point),
		strings.Join(o.Config.LogDirs(), ", "), prose.Count(r.Topics, "topic"),
		prose.Count(r.Groups, "group"), prose.Count(r.Users, "user"), downloaded,
		prose.Bytes(r.Downloaded), tiered)
	if o.Tiers {
		printLine(w, "It has no groups, and no records that were not tiered.")
	} else {
		printLine(w, "%s %s. Producers and consumers must start again.", aborted,
			prose.Count(r.Aborted, "open transaction"))
	}
	printRestoreNotes(w, r)
	if r.Tiered > 0 && o.Backup.IsLegacy() {
		printLine(w, "Upgrade the old cluster before it runs again: v0.5.0 deletes shared records.")
	}
	if lacksSecurity(r, o) {
		printLine(w, `Certificates and listeners are not part of a backup: run "oncelog secure" `+
			"before the node serves clients.")
	}
}

// printRestoreNotes prints what a restored node lacks, or has changed.
func printRestoreNotes(w io.Writer, r *bucket.Restored) {
	printLosses(w, r.Losses)
	note := func(names []string, format string) {
		if len(names) > 0 {
			printLine(w, format, prose.Abridge(names))
		}
	}
	note(r.Omitted, "Not in this backup, because they were being deleted or restored: %s.")
	note(r.LaterTiers, "Not in this backup, but tiered since, and restored by --tiers: %s.")
	note(r.GrownTiers, "Later records of %s are tiered, and only --tiers restores those.")
	if r.LaterTiersUnknown {
		printLine(w, "The last catalog cannot be read, so topics may have been tiered since.")
	}
	if r.PassesBackup {
		printLine(w, "Without --tiers, a backup would also restore the groups and other records.")
	}
	note(r.Local, "No longer tiered, because this node has no tiered storage: %s.")
	note(r.Defaults, "The topics keep these defaults of the old cluster as settings: %s.")
	note(r.DroppedDefaults, "The topics now keep more than with the old default %s.")
	note(r.Shorter, "Add %s to this node's settings before it starts, or it forgets idle "+
		"groups and producers sooner than the old cluster did.")
	note(r.Expired, "Retention will delete old records of %s soon after the start. To keep them, "+
		"restore with --topic-set retention.ms=-1.")
}

// lacksSecurity reports whether nothing enforces the users and ACLs of a restored node.
func lacksSecurity(r *bucket.Restored, o *bucket.RestoreOptions) bool {
	return r.Users+r.ACLs > 0 && !r.Secured && !o.Config.AuthorizerEnabled()
}

func printLosses(w io.Writer, losses []report.Loss) {
	for _, l := range losses {
		if l.From == l.To {
			printLine(w, "Doubtful: %s below offset %d, because %s.", l.Partition, l.To, l.Reason)
		} else {
			printLine(w, "Lost: %s from offset %d to %d, because %s.", l.Partition, l.From, l.To-1,
				l.Reason)
		}
		if l.Aborted > 0 {
			printLine(w, "Lost: %s in %s from offset %d on, which may have committed there.",
				prose.Count(l.Aborted, "transaction"), l.Partition, l.AbortedFrom)
		}
	}
	if len(losses) > 0 {
		printLine(w, "%s", verifyAdvice)
	}
}

// verifyAdvice follows a report of records that a topic lacks.
const verifyAdvice = `If "oncelog outbox --keep" writes to such a topic, start it once with ` +
	"--verify TOPIC. It then sends the lost rows again."
