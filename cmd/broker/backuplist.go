package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/prose"
)

// A listedBackup is a row of "backup list".
type listedBackup struct {
	Time    time.Time `json:"time"`
	Cluster string    `json:"clusterId"`
	History string    `json:"history"`
	Topics  int       `json:"topics"`
	Groups  int       `json:"groups"`
	Bytes   int64     `json:"bytes"`
	Tiered  int64     `json:"tieredBytes"`
	Damage  []string  `json:"damage,omitempty"`
}

func listed(b bucket.Backup, s bucket.Summary) listedBackup {
	h := b.History()
	return listedBackup{
		b.Time, h.ClusterID(), h.Name(), s.Topics, s.Groups, s.Bytes, s.TieredBytes, nil,
	}
}

func setupBackupList(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	f.define(p, fs)
	limit := fs.Uint("limit", 20, "list the last `N` backups of a history; 0 for all (default 20)")
	withBare := fs.Bool("bare", false,
		"with --json, add a row for each history whose tiers are in no backup")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		return f.use(p, args, func(ctx context.Context) error {
			histories, err := f.Select(ctx, f.store)
			if err != nil {
				return err
			}
			var shown []bucket.Backup
			var bare []string
			all := 0
			for _, l := range histories {
				backups := l.Backups()
				all += len(backups)
				shown = append(shown, lastBackups(backups, f.At, *limit)...)
				if len(backups) == 0 || *withBare && hasOnlyTiers(ctx, f.store, l) {
					bare = append(bare, l.Name())
				}
			}
			rows, err := readSummaries(ctx, f.store, shown)
			if err != nil {
				return err
			}
			encoded := rows
			for _, name := range bare {
				if *withBare {
					encoded = append(encoded, listedBackup{History: name})
				}
			}
			err = p.show(*asJSON, encoded, func(w io.Writer) { printBackups(w, rows) })
			if all == 0 {
				p.notef("The bucket has no backup.")
			} else if all > len(rows) {
				p.notef("%d of %d backups; --limit and --at show others.", len(rows), all)
			}
			for _, name := range bare {
				p.notef("The history %s has no backup with topics, but it may have tiers.", name)
			}
			return err
		})
	}
}

// hasOnlyTiers reports whether a history may have tiered topics although its last backup has none,
// like the one that a new cluster writes at its start.
func hasOnlyTiers(ctx context.Context, s objstore.Store, l *bucket.Listing) bool {
	backups := l.Backups()
	summary, err := backups[len(backups)-1].ReadSummary(ctx, s)
	if err != nil || summary.Topics > 0 || l.Last().Key == "" {
		return false // The backup's own row shows an error.
	}
	state, err := bucket.Load(ctx, s, l.Last().Key, nil)
	return err != nil || len(state.Tiers.Logs) > 0
}

// lastBackups returns up to limit of those by a time, newest first. Both bounds may be zero.
func lastBackups(backups []bucket.Backup, at time.Time, limit uint) (last []bucket.Backup) {
	for _, b := range slices.Backward(backups) {
		if (at.IsZero() || !b.Time.After(at)) && (limit == 0 || uint(len(last)) < limit) {
			last = append(last, b)
		}
	}
	return last
}

func readSummaries(
	ctx context.Context, s objstore.Store, backups []bucket.Backup,
) ([]listedBackup, error) {
	rows := make([]listedBackup, len(backups))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(8)
	for i, b := range backups {
		reads.Go(func() error {
			summary, err := b.ReadSummary(ctx, s)
			rows[i] = listed(b, summary)
			if errors.Is(err, objstore.ErrMissing) && b.CheckExpiry(ctx, s) != nil {
				rows[i] = listedBackup{}
				return nil
			}
			if errors.Is(err, objstore.ErrDamaged) {
				rows[i].Damage = []string{err.Error()}
				err = nil
			}
			return err
		})
	}
	err := reads.Wait()
	return slices.DeleteFunc(rows, func(r listedBackup) bool { return r.History == "" }), err
}

func printBackups(w io.Writer, rows []listedBackup) {
	if len(rows) > 0 {
		printRow(w, "BACKUP", "HISTORY", "TOPICS", "GROUPS", "SIZE")
	}
	for _, r := range rows {
		name := bucket.FormatTime(r.Time)
		if r.Damage != nil {
			printRow(w, name, r.History, "", "", "unreadable")
		} else {
			printRow(w, name, r.History, r.Topics, r.Groups, prose.Bytes(r.Bytes))
		}
	}
}

// findOwn is like Find. Among several clusters, it takes the one of the settings' data directory.
func (f *bucketFlags) findOwn(ctx context.Context) (bucket.Backup, error) {
	b, err := f.Find(ctx, f.store)
	if err == nil || !f.own || f.Cluster != "" || f.History != "" {
		return b, err
	}
	own := bucket.ClusterOf(f.config)
	if own == "" {
		return b, err
	}
	return bucket.Selection{Cluster: own, At: f.At}.Find(ctx, f.store)
}

// verify reads the selected backup, and returns it with its damage.
func (f *bucketFlags) verify(ctx context.Context, p *process) (r listedBackup, _ error) {
	b, err := f.findOwn(ctx)
	if err != nil {
		return r, err
	}
	bar := newProgress(p.stderr, "verifying")
	snapshot, damage, err := bucket.Verify(ctx, f.store, b, bar.watcher())
	bar.clear()
	if damage != nil || errors.Is(err, objstore.ErrMissing) {
		err = cmp.Or(b.CheckExpiry(ctx, f.store), err)
	}
	if err != nil {
		return r, bucket.AdviseOnCatalog(ctx, f.store, err)
	}
	r = listed(b, snapshot.Summary())
	for _, err := range damage {
		r.Damage = append(r.Damage, err.Error())
	}
	slices.Sort(r.Damage)
	return r, nil
}

func setupBackupVerify(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	f.define(p, fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		return f.use(p, args, func(ctx context.Context) error {
			r, err := f.verify(ctx, p)
			for range 2 { // a short retention may overtake the last backup
				if errors.Is(err, bucket.ErrExpired) {
					r, err = f.verify(ctx, p)
				}
			}
			if err != nil {
				return err
			}
			err = p.show(*asJSON, r, func(w io.Writer) {
				printLines(w, "", r.Damage)
				if r.Damage == nil {
					printLine(w, "The backup %s is intact: %s, %s, %s.", bucket.FormatTime(r.Time),
						prose.Count(r.Topics, "topic"), prose.Count(r.Groups, "group"),
						prose.Bytes(r.Bytes))
				}
			})
			if err != nil || r.Damage == nil {
				return err
			}
			advice := `write a new one with "oncelog backup now --full"`
			if r.Tiered > 0 {
				advice += `; if the damage outlasts that by ten minutes, put the object back or ` +
					`"topic trim" its records`
			}
			return fmt.Errorf(`the backup %s can be restored only with --partial: %s`,
				bucket.FormatTime(r.Time), advice)
		})
	}
}
