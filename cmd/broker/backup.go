package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

func backupCommands() []command {
	return []command{{
		name:    "backup",
		usage:   "[flags]",
		summary: "show the last backup, and what is tiered",
		details: `A cluster with remote.log.storage.url writes a backup to that bucket every
backup.interval.ms, while it runs. Each transaction is whole or absent in it.
See "backup setup", "backup now", "backup list", "backup verify" and "restore".

The exit code is 1 if there is a problem, or no bucket.

Examples:
    oncelog backup setup file:/mnt/backup
    oncelog backup`,
		setup: setupBackup,
	}, backupSetupCommand(), {
		name:    "backup now",
		usage:   "[flags]",
		summary: "write a backup, and wait for it",
		details: `Only what the bucket lacks is uploaded. Like every backup, it is deleted once a
later one is older than backup.retention.ms.`,
		setup: setupBackupNow,
	}, {
		name:    "backup list",
		usage:   "[URL] [flags]",
		summary: "list the backups in a bucket",
		details: bucketDetails + `

Examples:
    oncelog backup list 's3://logs/prod?region=eu-west-1'`,
		setup: setupBackupList,
	}, {
		name:    "backup verify",
		usage:   "[URL] [flags]",
		summary: "read a backup back, and check every byte",
		details: bucketDetails + `

The exit code is 1 if the backup could not be restored whole.`,
		setup: setupBackupVerify,
	}, {
		name:    "backup remove",
		usage:   "HISTORY [URL] [flags]",
		summary: "delete the backups and tiers of a cluster that is gone",
		details: `A history is the directory of one cluster in the bucket. No cluster deletes that
of another, so it stays until this command. Tiered records that another history
shares stay too.

` + bucketDetails,
		setup: setupBackupRemove,
	}, {
		name:    "backup prune",
		usage:   "[URL] [flags]",
		summary: "delete what has expired, if the nodes may not",
		details: `It deletes exactly what the nodes would, and may run beside them.

` + urlDetails,
		setup: setupBackupPrune,
	}, restoreCommand()}
}

func setupBackup(p *process, fs *flag.FlagSet) func([]string) int {
	return setupStatus(p, fs, "setup, now, list, verify, remove or prune", survey.DescribeBucket,
		survey.BucketSummary,
		survey.BucketProblems, func(b *report.BucketStatus) bool { return b.URL != "" })
}

func setupBackupNow(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	full := fs.Bool("full", false,
		"upload everything again that is not tiered, also to a bucket that is new")
	takeOver := fs.Bool("take-over", false, "the same as --full")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		kind := ""
		t.changes = true
		switch {
		case len(args) > 0:
			return p.usageError("expected only flags")
		case *takeOver:
			kind = report.BackupTakeOver
		case *full:
			kind = report.BackupFull
		}
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			b, err := p.awaitBackup(ctx, admin.Cluster(), kind)
			if err != nil {
				return err
			}
			err = p.show(*asJSON, b, func(w io.Writer) {
				printLine(w, "Wrote the backup %s to %s.", bucket.FormatTime(b.LastPoint), b.URL)
			})
			return cmp.Or(err, checkComplete(&b))
		})
	}
}

func checkComplete(b *report.BucketStatus) error {
	for _, problem := range b.Problems {
		if problem.Kind == report.BucketDamaged && problem.What != report.CannotRestore {
			return fmt.Errorf("the backup may be incomplete: %s", problem)
		}
	}
	return nil
}

// awaitBackup requests a backup, also from the successor of the node that was to make it.
func (p *process) awaitBackup(
	ctx context.Context, c survey.Cluster, kind string,
) (b report.BucketStatus, err error) {
	bar := newProgress(p.stderr, "backing up")
	defer bar.clear()
	since, err := survey.RequestBackup(ctx, c, kind)
	for wait := 5 * time.Millisecond; err == nil; wait = min(2*wait, 200*time.Millisecond) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return b, ctx.Err()
		}
		b, err = survey.DescribeBucket(ctx, c)
		switch {
		case err != nil:
		case !b.LastPoint.Before(since) && !b.Requested: // a periodic one may have begun earlier
			return b, nil
		case !b.Failed.Before(since):
			return b, errors.New("no backup was written: " +
				strings.Join(survey.BucketProblems(&b), "; "))
		case !b.Requested && wait == 200*time.Millisecond:
			var again time.Time
			again, err = survey.RequestBackup(ctx, c, kind)
			if again.Before(since) {
				since = again
			}
		case len(b.Problems) > 0:
			bar.status(b.Problems[0].String())
		default:
			bar.status(fmt.Sprint(prose.Bytes(b.CopiedBytes), " uploaded"))
		}
	}
	return b, err
}
