package relay

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"oncelog/internal/outbox"
)

// A topic with a mark may be missing, because it was deleted or a restore lacks it. It may also
// come back whole. So its kept rows are no debt yet, but they must not expire.

// checkMissing deals with the marked topics that the last watch has not found, and reports whether
// none of them has kept rows.
func (r *relay) checkMissing(ctx context.Context) (harmless bool, _ error) {
	harmless = true
	for _, name := range slices.Sorted(maps.Keys(r.last.Marks)) {
		if _, checked := r.checked[name]; checked {
			delete(r.history.missing, name)
			delete(r.history.lastKept, name)
			continue
		}
		if r.history.missing[name] {
			continue
		}
		kept, err := r.lastKeptOf(ctx, name)
		if err != nil {
			return false, err
		}
		if kept > 0 {
			harmless = false
			r.remind(name, "Topic %q does not exist or is forbidden, so no kept row expires. "+
				"Create or restore it, or give up its rows: DELETE FROM %s WHERE topic = '%s';",
				name, r.Names.SentTable(), name)
			continue
		}
		r.history.missing[name] = true
		if err := r.reportMissing(ctx, name); err != nil {
			return false, err
		}
	}
	return harmless, nil
}

// lastKeptOf returns the number of a topic's last kept row, or 0.
func (r *relay) lastKeptOf(ctx context.Context, topic string) (int64, error) {
	finder, keeps := r.table.Archive().(outbox.RowFinder)
	if !keeps {
		return 0, nil
	}
	last := r.history.lastKept[topic]
	if last == 0 { // Later searches begin at the row that this one finds.
		last = math.MaxInt64
	}
	rows, err := finder.UpTo(ctx, topic, last, 1)
	delete(r.history.lastKept, topic)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	r.history.lastKept[topic] = rows[0].Number
	return rows[0].Number, nil
}

// reportMissing reports a gap if a topic is missing from another cluster than the one that had it.
// In the same cluster, somebody has deleted it.
func (r *relay) reportMissing(ctx context.Context, name string) error {
	mark := r.last.Marks[name]
	cluster, topic, _ := strings.Cut(mark.ID, "/")
	if cluster == digest(r.history.cluster) {
		return nil
	}
	mark.ID = digest(r.history.cluster) + "/" + topic // The next receipt ends the report.
	r.setMark(name, mark)
	return r.reportGap(ctx, fmt.Sprintf("Topic %q is missing since a restore or a mirror's "+
		"promotion, unless it was deleted before. The relay has written to it until %s.", name,
		timeOf(mark)))
}

// remind prints a note about a topic once a minute.
func (r *relay) remind(topic, format string, args ...any) {
	if time.Since(r.history.reminded[topic]) > time.Minute {
		r.history.reminded[topic] = time.Now()
		r.Notef(format, args...)
	}
}
