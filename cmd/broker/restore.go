package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/prose"
	"oncelog/internal/vfs"
	"oncelog/server"
)

const bucketDetails = `It reads only the bucket. URL is s3://BUCKET/PREFIX or file:/DIRECTORY.
The default is remote.log.storage.url of the settings, read as for serve.
Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the
file AWS_SHARED_CREDENTIALS_FILE, by default ~/.aws/credentials.`

var restoreCommand = command{
	name:    "restore",
	usage:   "[URL] [flags]",
	summary: "make a new node from a backup point",
	details: bucketDetails + `

The node's directories must be empty. It gets the topics, groups, settings,
users and ACLs of the point, and a new cluster id. Transactions that were open
are aborted. Tiered records stay in the bucket if the node has it for tiered
storage too. To finish an interrupted restore, run the command again.

Examples:
    PROGRAM restore --config server.properties
    PROGRAM restore file:/mnt/backup --set log.dirs=data --at 2027-01-08T09:13Z`,
	setup: setupRestore,
}

// bucketFlags select a bucket and its points.
type bucketFlags struct {
	configFlags
	cluster string
	at      time.Time

	// Set by use.
	config *config.Broker
	store  objstore.Store
	own    bool // it is the one that config names
}

func (f *bucketFlags) define(fs *flag.FlagSet) {
	f.configFlags.define(fs)
	fs.StringVar(&f.cluster, "cluster", "", "take the points of the cluster with this `ID`")
}

func (f *bucketFlags) defineTime(fs *flag.FlagSet) {
	fs.Func("at", "take the last point by `TIME`: 2027-01-08T09:13:30Z, or 2h for two hours ago",
		func(text string) (err error) {
			f.at, err = parsePointTime(text, time.Now())
			return err
		})
}

// parsePointTime takes a time without a zone as local.
func parsePointTime(text string, now time.Time) (time.Time, error) {
	if ago, err := time.ParseDuration(text); err == nil {
		return now.Add(-ago.Abs()), nil
	}
	if ago, ok := parseMillis(text); ok && strings.HasSuffix(text, "d") {
		return time.UnixMilli(max(0, now.UnixMilli()-ago)), nil
	}
	for _, layout := range []string{
		time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04",
		"2006-01-02T15:04:05 MST", time.DateOnly,
	} {
		t, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location())
		// Go takes an unknown name of a zone for UTC.
		if err == nil && (!strings.HasSuffix(layout, "MST") || t.Location() == now.Location() ||
			t.Location() == time.UTC) {
			return t, nil
		}
	}
	return time.Time{}, errors.New("expected a time such as 2027-01-08T09:13:30Z, 2h or 7d")
}

// use opens the bucket that args or the settings name, and calls run until a signal.
func (f *bucketFlags) use(p *process, args []string, run func(context.Context) error) int {
	var err error
	if len(args) > 1 {
		return p.usageError("expected at most one URL")
	}
	f.config, _, err = p.loadConfig(f.configFlags)
	if err != nil {
		return p.fail(2, err)
	}
	own, unset := objstore.ParseURL(f.config.String("remote.log.storage.url"))
	u := own
	if len(args) == 0 && unset != nil {
		return p.usageError("expected a URL, because remote.log.storage.url is not set")
	}
	if len(args) == 1 {
		u, err = objstore.ParseURL(args[0])
		if err != nil {
			return p.usageError("the URL is wrong: %v", err)
		}
	}
	f.store, err = bucket.Open(u)
	if err != nil {
		return p.fail(1, err)
	}
	f.own = unset == nil && u.Same(own)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	err = run(ctx)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return p.exit(err)
}

// A listedPoint is a row of "backup list".
type listedPoint struct {
	Time    time.Time `json:"time"`
	Cluster string    `json:"clusterId"`
	Topics  int       `json:"topics"`
	Groups  int       `json:"groups"`
	Bytes   int64     `json:"bytes"`
	Tiered  int64     `json:"tieredBytes"`
	Damage  []string  `json:"damage,omitempty"`
}

func listed(id bucket.PointID, p *bucket.Point) listedPoint {
	all, tiered := p.Bytes()
	return listedPoint{id.Time, id.Cluster, p.Topics, p.Groups, all, tiered, nil}
}

func setupBackupList(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	f.define(fs)
	f.defineTime(fs)
	limit := fs.Uint("limit", 20, "list the last `N` points of a cluster; 0 for all (default 20)")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		return f.use(p, args, func(ctx context.Context) error {
			ids, err := bucket.ListPoints(ctx, f.store, f.cluster)
			if err != nil {
				return err
			}
			all := len(ids)
			counts := map[string]uint{}
			slices.Reverse(ids)
			ids = slices.DeleteFunc(ids, func(id bucket.PointID) bool {
				if !f.at.IsZero() && id.Time.After(f.at) {
					return true
				}
				counts[id.Cluster]++
				return *limit > 0 && counts[id.Cluster] > *limit
			})
			rows, err := readPoints(ctx, f.store, ids)
			if err != nil {
				return err
			}
			defer func() {
				if all == 0 {
					p.notef("The bucket has no backup point.")
				} else if all > len(rows) {
					p.notef("%d of %d points; --limit and --at show others.", len(rows), all)
				}
			}()
			return p.show(*asJSON, rows, func(w io.Writer) { printPoints(w, rows) })
		})
	}
}

func readPoints(
	ctx context.Context, s objstore.Store, ids []bucket.PointID,
) ([]listedPoint, error) {
	rows := make([]listedPoint, len(ids))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(8)
	for i, id := range ids {
		reads.Go(func() error {
			point, err := id.Read(ctx, s)
			rows[i] = listed(id, point)
			if errors.Is(err, objstore.ErrDamaged) {
				rows[i].Damage = []string{err.Error()}
				err = nil
			}
			return err
		})
	}
	return rows, reads.Wait()
}

func printPoints(w io.Writer, rows []listedPoint) {
	if len(rows) > 0 {
		printRow(w, "POINT", "CLUSTER", "TOPICS", "GROUPS", "SIZE")
	}
	for _, r := range rows {
		name := bucket.FormatTime(r.Time)
		if r.Damage != nil {
			printRow(w, name, r.Cluster, "", "", "unreadable")
		} else {
			printRow(w, name, r.Cluster, r.Topics, r.Groups, prose.Bytes(r.Bytes))
		}
	}
}

func setupBackupVerify(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	f.define(fs)
	f.defineTime(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		return f.use(p, args, func(ctx context.Context) error {
			id, err := bucket.FindPoint(ctx, f.store, f.cluster, f.at)
			if err != nil {
				return err
			}
			bar := newProgress(p.stderr, "verifying")
			point, damage, err := bucket.Verify(ctx, f.store, id, bar.show)
			bar.clear()
			if err != nil {
				return err
			}
			r := listed(id, point)
			for _, err := range damage {
				r.Damage = append(r.Damage, err.Error())
			}
			slices.Sort(r.Damage)
			err = p.show(*asJSON, r, func(w io.Writer) {
				printLines(w, "", r.Damage)
				if damage == nil {
					printLine(w, "The point %s is intact: %s, %s, %s.", bucket.FormatTime(r.Time),
						prose.Count(r.Topics, "topic"), prose.Count(r.Groups, "group"),
						prose.Bytes(r.Bytes))
				}
			})
			if err != nil || damage == nil {
				return err
			}
			advice := fmt.Sprintf(`write a new one with "%s backup now --full"`, p.name)
			if r.Tiered > 0 {
				advice += `; if the object is tiered, first put it back or "topic trim" its records`
			}
			return fmt.Errorf("the point %s cannot be restored: %s", bucket.FormatTime(r.Time),
				advice)
		})
	}
}

func setupRestore(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	var topicSet settings
	o := bucket.RestoreOptions{FS: vfs.OS, TopicConfigs: map[string]string{}}
	f.define(fs)
	f.defineTime(fs)
	fs.Var(&topicSet, "topic-set", "set `key=value` on all topics but the internal; repeatable")
	download := fs.Bool("download", false, "also download the tiered records")
	fs.BoolVar(&o.DryRun, "dry-run", false, "only print what would be done")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		for _, s := range topicSet {
			key, value, _ := strings.Cut(s, "=")
			o.TopicConfigs[key] = value
		}
		return f.use(p, args, func(ctx context.Context) (err error) {
			if f.config.Clustered() || f.config.ControllerOnly() {
				return errors.New("these settings are those of a cluster's node: restore " +
					`into a single node, and add others with "invite" and "join"`)
			}
			o.Config = f.config
			o.MetadataDir = server.MetadataDir(f.config)
			o.Store = f.store
			o.Point, err = bucket.FindPoint(ctx, f.store, f.cluster, f.at)
			if err != nil {
				return err
			}
			bar, _ := p.beginChange("restoring")
			o.KeepTiered = f.own && !*download
			o.Progress = bar.show
			r, err := bucket.Restore(ctx, o)
			bar.clear()
			if err != nil {
				return explainPermission(err, o.Config)
			}
			return p.show(*asJSON, r, func(w io.Writer) { p.printRestored(w, &r, &o) })
		})
	}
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
	printLine(w, "%s %s. Producers and consumers must start again.", aborted,
		prose.Count(r.Aborted, "open transaction"))
	note := func(topics []string, format string) {
		if len(topics) > 0 {
			printLine(w, format, prose.Abridge(topics))
		}
	}
	if r.Tiered > 0 {
		printLine(w, "The old cluster must not run again, because it would delete tiered records.")
	}
	note(r.Omitted, "Not in this point, because they were being deleted: %s.")
	note(r.Local, "No longer tiered, because this node has no tiered storage: %s.")
	note(r.Expired, "Retention will delete old records of %s soon after the start. To keep them, "+
		"restore with --topic-set retention.ms=-1.")
	if r.Users+r.ACLs > 0 && !o.Config.AuthorizerEnabled() {
		printLine(w, `Certificates and listeners are not part of a backup: run "%s secure" `+
			"before the node serves clients.", p.name)
	}
}
