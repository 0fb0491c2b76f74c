package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/prose"
)

// deletions is the result of "backup remove" and "backup prune".
type deletions struct {
	Deleted int `json:"deletedObjects"`
	// Kept are the objects of a removed history that another one may need.
	Kept int `json:"keptObjects"`
}

func (p *process) showDeletions(asJSON bool, d deletions) error {
	return p.show(asJSON, d, func(w io.Writer) {
		printLine(w, "Deleted %s.", prose.Count(d.Deleted, "object"))
		if d.Kept > 0 {
			printLine(w, "Another history may need %d more. A cluster on this bucket deletes them "+
				"once none does.", d.Kept)
		}
	})
}

func setupBackupRemove(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	var before time.Time
	f.configFlags.define(fs)
	p.timeVar(fs, &before, "before",
		"remove only backups from before `TIME`, and keep the last one")
	force := fs.Bool("force", false, "remove a history that a cluster has written to lately")
	yes := yesFlag(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) == 0 || args[0] == "" {
			return p.usageError(`expected the name of a history, as "backup list" shows it`)
		}
		f.History = args[0]
		return f.use(p, args[1:], func(ctx context.Context) error {
			l, err := bucket.FindHistory(ctx, f.store, f.History)
			if err == nil && before.IsZero() && !*force {
				err = l.CheckUnused(ctx, f.store, time.Now())
			}
			if err == nil && !*yes && !l.Removed {
				err = p.confirmRemoval(l, before)
			}
			if err != nil {
				return err
			}
			d, err := removeHistory(ctx, f.store, l, before)
			if err != nil {
				return err
			}
			return p.showDeletions(*asJSON, d)
		})
	}
}

func (p *process) confirmRemoval(l *bucket.Listing, before time.Time) error {
	if !p.interactive() {
		return fmt.Errorf("%w: pass --yes to delete backups of %s", errDeclined, l.Name())
	}
	if !before.IsZero() {
		return p.confirm("Delete the backups of %s from before %s?", l.Name(),
			bucket.FormatTime(before))
	}
	return p.confirm("Delete the history %s, with %s and its tiered records?", l.Name(),
		prose.Count(len(l.Backups()), "backup"))
}

func removeHistory(
	ctx context.Context, s objstore.Store, l *bucket.Listing, before time.Time,
) (d deletions, err error) {
	var c bucket.Collection
	if before.IsZero() {
		err = bucket.MarkRemoved(ctx, s, l.History)
		if err == nil {
			c, d.Kept, err = bucket.SweepRemoved(ctx, s, l.History)
		}
	} else {
		c, err = bucket.Prune(ctx, s, l, before)
	}
	d.Deleted = c.Deleted
	return d, cmp.Or(err, unfinished(c))
}

// unfinished returns why a collection has left garbage.
func unfinished(c bucket.Collection) error {
	if err := cmp.Or(c.Refused, c.Blocked); err != nil {
		return fmt.Errorf("deleted %s, and cannot delete the others: %w",
			prose.Count(c.Deleted, "object"), err)
	}
	return nil
}

func setupBackupPrune(p *process, fs *flag.FlagSet) func([]string) int {
	var f bucketFlags
	f.defineHistory(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		return f.use(p, args, func(ctx context.Context) error {
			histories, err := f.Select(ctx, f.store)
			if err == nil && len(histories) == 0 {
				err = errors.New("the bucket has no history: check its URL")
			}
			if err != nil {
				return err
			}
			bar := newProgress(p.stderr, "pruning")
			var d deletions
			var failed error
			for i, l := range histories {
				bar.show(int64(i), int64(len(histories)))
				c, err := bucket.Prune(ctx, f.store, l, time.Time{})
				d.Deleted += c.Deleted
				if err := cmp.Or(err, unfinished(c)); err != nil && failed == nil {
					failed = fmt.Errorf("%s: %w", l.Name(), err)
				}
			}
			bar.clear()
			return cmp.Or(p.showDeletions(*asJSON, d), failed)
		})
	}
}
