package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"oncelog/internal/admin/rolling"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/objstore/s3"
	"oncelog/internal/shared"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

const (
	intervalSetting = "backup.interval.ms"
	defaultInterval = 5 * time.Minute
)

func backupSetupCommand() command {
	return command{
		name:    "backup setup",
		usage:   "URL [flags]",
		summary: "give the cluster a bucket, and write the first backup",
		details: `URL is s3://BUCKET/PREFIX or file:/DIRECTORY. Every node first writes to the
bucket and reads what the others have written. Nothing changes unless all can.
The nodes then restart one at a time, and the cluster writes a backup. Topics
can then be tiered too.

A secured cluster hands the contents of --login and --key-file to its nodes,
also to those that join later. Keep your own copies: a restore needs them.
Without --login, each node uses the credentials of its environment.

Run it again to replace the login, or with a new key above the old ones.

Examples:
    oncelog backup setup file:/mnt/backup
    oncelog backup setup 's3://logs/prod?region=eu-west-1' --login s3.env \
        --key-file bucket.key --interval 1m`,
		setup: setupBackupSetup,
	}
}

// A bucketSetup is one run of "backup setup".
type bucketSetup struct {
	*process
	request  report.BucketSetup
	interval time.Duration // negative to keep the cluster's
	asJSON   *bool
	isFull   bool // the first backup must not rely on earlier ones
}

func setupBackupSetup(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var files secretFlags
	b := &bucketSetup{process: p}
	t.define(fs)
	files.define(fs)
	fs.BoolVar(&b.request.OwnLogin, "own-login", false, "make the nodes forget an earlier --login")
	durationVar(fs, &b.interval, "interval", defaultInterval,
		"write a backup at this `DURATION`; 0 only on request (default 5m, unless one is set)")
	fs.BoolVar(&b.request.New, "new", false, "change to a bucket that lacks the earlier backups")
	fs.BoolVar(&b.request.DryRun, "dry-run", false, "only test the bucket from every node")
	b.asJSON = jsonFlag(fs)
	return func(args []string) int {
		if len(args) != 1 {
			return p.usageError("expected the URL of a bucket")
		}
		_, err := objstore.ParseURL(args[0])
		if err != nil {
			return p.usageError("the URL is wrong: %v", err)
		}
		if err := exclusive(fs, "login own-login"); err != nil {
			return p.usageError("%v", err)
		}
		if b.interval < 0 {
			return p.usageError("--interval cannot be negative")
		}
		if !given(fs, "interval") {
			b.interval = -1
		}
		secrets, err := files.read()
		if err != nil {
			return p.fail(1, err)
		}
		if secrets != (shared.Secrets{}) {
			b.request.Secrets, _ = json.Marshal(secrets) // They are strings.
		}
		b.request.URL = s3.WithEndpoint(args[0])
		t.changes = !b.request.DryRun
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			return b.run(ctx, admin.Cluster())
		})
	}
}

func (b *bucketSetup) run(ctx context.Context, c survey.Cluster) error {
	// A node that could not restart would leave the cluster with a bucket on some nodes only.
	check := rolling.Options{Cluster: c, DryRun: true, Done: func(rolling.Step) {}}
	if _, err := rolling.Run(ctx, check); err != nil {
		return err
	}
	before, broker, err := survey.DescribeSettings(ctx, c, intervalSetting)
	if err != nil {
		return err
	}
	var trial report.BucketTrial
	if err := survey.Send(ctx, c, broker, report.OpSetup, b.request, &trial); err != nil {
		return err
	}
	b.notef("The bucket works from %s.", survey.NodeList(trial.Nodes))
	if trial.CannotDelete != nil {
		b.notef(`Warning: deleting fails on %s. Allow it, or run "oncelog backup prune" regularly.`,
			survey.NodeList(trial.CannotDelete))
	}
	if b.request.DryRun {
		return b.show(*b.asJSON, trial, func(io.Writer) {})
	}
	b.isFull = b.request.New || trial.Moves
	status, err := b.begin(ctx, c, &before)
	if err != nil {
		return fmt.Errorf("%w; the bucket is set, so run this again to finish", err)
	}
	return b.show(*b.asJSON, status, func(w io.Writer) {
		printLine(w, "Wrote the backup %s to %s.", bucket.FormatTime(status.LastPoint), status.URL)
		if b.interval > 0 {
			printLine(w, "The next follows every %s.", roundDuration(b.interval))
		}
	})
}

// begin puts the bucket to use.
func (b *bucketSetup) begin(
	ctx context.Context, c survey.Cluster, before *report.Settings,
) (status report.BucketStatus, err error) {
	// A running node keeps a login for as long as the bucket accepts it.
	replaces := b.request.Secrets != nil || b.request.OwnLogin
	restart := rolling.Options{Needed: !replaces, Timeout: restartTimeout}
	_, err = b.restartNodes(ctx, c, restart, true)
	if err != nil {
		return status, err
	}
	after, _, err := survey.DescribeSettings(ctx, c, shared.BucketURL)
	if err != nil {
		return status, err
	}
	if d := survey.ValuesOf(&after, shared.BucketURL, ""); len(d.Values) != 1 ||
		d.Values[0].Value != b.request.URL {
		return status, errors.New(d.String() + ": remove it from the settings of those nodes")
	}
	if d := survey.ValuesOf(before, intervalSetting, "0"); b.interval < 0 &&
		len(d.Values) == 1 && d.Values[0].Origin == "default" {
		b.interval = defaultInterval
	}
	if b.interval >= 0 {
		millis := fmt.Sprint(b.interval.Milliseconds())
		err = survey.SetDefaults(ctx, c, map[string]*string{intervalSetting: &millis}, false)
	}
	if err != nil {
		return status, err
	}
	kind := ""
	if b.isFull {
		kind = report.BackupFull
	}
	status, err = b.awaitBackup(ctx, c, kind)
	return status, cmp.Or(err, checkComplete(&status))
}
