package main

import (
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
		summary: "show the last backup point, and what is tiered",
		details: `A cluster with remote.log.storage.url writes a backup point to that bucket every
backup.interval.ms, while it runs. Each transaction is whole or absent in it.
See also "backup now", "backup list", "backup verify" and "restore".

The exit code is 1 if there is a problem, or no bucket.

Examples:
    PROGRAM serve --set remote.log.storage.url=file:/mnt/backup \
        --set backup.interval.ms=60000
    PROGRAM backup`,
		setup: setupBackup,
	}, {
		name:    "backup now",
		usage:   "[flags]",
		summary: "write a backup point, and wait for it",
		details: `Only what the bucket lacks is uploaded. Like every point, it is deleted after
backup.retention.ms.`,
		setup: setupBackupNow,
	}, {
		name:    "backup list",
		usage:   "[URL] [flags]",
		summary: "list the backup points in a bucket",
		details: bucketDetails + `

Examples:
    PROGRAM backup list 's3://logs/prod?region=eu-west-1'`,
		setup: setupBackupList,
	}, {
		name:    "backup verify",
		usage:   "[URL] [flags]",
		summary: "read a backup point back, and check every byte",
		details: bucketDetails + `

The exit code is 1 if the point could not be restored.`,
		setup: setupBackupVerify,
	}, restoreCommand}
}

func setupBackup(p *process, fs *flag.FlagSet) func([]string) int {
	return setupStatus(p, fs, "now, list or verify", survey.DescribeBucket, survey.BucketSummary,
		survey.BucketProblems, func(b *report.BucketStatus) bool { return b.URL != "" })
}

func setupBackupNow(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	full := fs.Bool("full", false, "upload everything again that is not tiered")
	takeOver := fs.Bool("take-over", false,
		"like --full, in a bucket that is new or that another copy of the cluster has used")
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
			b, err := p.awaitPoint(ctx, admin.Cluster(), kind)
			if err != nil {
				return err
			}
			return p.show(*asJSON, b, func(w io.Writer) {
				printLine(w, "Wrote the point %s to %s.", bucket.FormatTime(b.LastPoint), b.URL)
			})
		})
	}
}

// awaitPoint requests a point, also from the successor of the node that was to make it.
func (p *process) awaitPoint(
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
			return b, errors.New("no point was written: " +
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
