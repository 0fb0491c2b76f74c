package relay

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

const (
	// A search for a partition's last row reads ever more offsets at a time.
	firstWindow = 64
	maxWindow   = 1 << 16
	// zoneSkew is by how much a row's time may be off, if its column has no time zone.
	zoneSkew = 24 * time.Hour
)

// epoch is where the creation times of rows begin.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// A loss names the partitions of a topic that lack the relay's last records.
type loss struct {
	topicView
	lost []int32
}

// mend makes debts of the lost records, or reports a gap. The next receipt stores the result; until
// then any relay finds the loss again.
func (r *relay) mend(ctx context.Context, losses []loss) error {
	for _, l := range losses {
		mark := r.last.Marks[l.name]
		mark.Ends = slices.Clone(mark.Ends)
		for _, partition := range l.lost {
			mark.Ends[partition] = 0
		}
		finder, keeps := r.table.Archive().(outbox.RowFinder)
		name := digest(l.id, r.last.Marks[l.name].Ends)
		var err error
		switch {
		case keeps && l.isReadable():
			mark, err = r.owe(ctx, finder, l, mark)
		case keeps && !r.isUnrelated(name):
			err = r.ask("topic %q has lost records, and the relay must read it to find out "+
				"which. Give this user the right read on it, or give those rows up: start the "+
				"relay with --unrelated-to %s", l.name, name)
		default:
			err = r.giveUp(ctx, l, name)
		}
		if err != nil {
			return err
		}
		if len(mark.Ends) > int(l.partitions) {
			mark.Ends = mark.Ends[:l.partitions]
			mark.Since = r.history.sent
		}
		r.setMark(l.name, mark)
		r.noteChecked(l.topicView, mark)
	}
	return nil
}

// giveUp reports a gap, unless the relay has only been started without its archive.
func (r *relay) giveUp(ctx context.Context, l loss, name string) error {
	reader, counts := r.table.(outbox.CountReader)
	if counts && !r.isUnrelated(name) {
		kept, err := reader.KeepsAfter(ctx, r.history.sent-1)
		if err != nil {
			return err
		}
		if kept {
			return r.ask("topic %q has lost records whose rows may be in the table %s. Start the "+
				"relay with --keep, or give them up: start it with --unrelated-to %s", l.name,
				r.Names.SentTable(), name)
		}
	}
	return r.reportGap(ctx, fmt.Sprintf("Topic %q has lost the last records of %s, as after a "+
		"restore. The relay has written to it until %s.", l.name,
		prose.Count(len(l.lost), "partition"),
		time.UnixMilli(r.last.Marks[l.name].Time).UTC().Format(time.RFC3339)))
}

// owe makes a debt of the kept rows that a topic lacks, and returns the mark of those that it has.
func (r *relay) owe(
	ctx context.Context, finder outbox.RowFinder, l loss, mark outbox.Mark,
) (outbox.Mark, error) {
	r.say("Topic %q has lost records, as after a restore. Its rows in the table %s are sent again.",
		l.name, r.Names.SentTable())
	// A restored topic has all transactions up to one point, so the rows after its last one are
	// lost. Otherwise each partition has ended on its own.
	isPrefix := l.replaces(mark)
	if isPrefix {
		mark = resized(mark, l.checkedTopic, r.history.sent)
	}
	has := slices.Repeat([]int64{r.history.sent}, len(mark.Ends))
	for i := range has {
		if !isPrefix && !slices.Contains(l.lost, int32(i)) {
			continue
		}
		var err error
		has[i], mark.Ends[i], err = r.lastKept(ctx, finder, l, int32(i))
		if err != nil {
			return mark, err
		}
	}
	after := slices.Min(has)
	mark.Has = has
	if isPrefix {
		after = slices.Max(has)
		mark.Has = nil
	}
	if earlier, owed := r.last.Debts[l.name]; owed {
		after = min(after, earlier)
		mark.Has = nil
	}
	debts := map[string]int64{}
	maps.Copy(debts, r.last.Debts)
	debts[l.name] = after
	r.last.Debts = debts
	return mark, r.checkDebts(ctx, r.table.Archive())
}

// lastKept returns the number of the last kept row whose record a partition has, and the offset
// after that record. Both are 0 if there is none.
func (r *relay) lastKept(
	ctx context.Context, finder outbox.RowFinder, l loss, partition int32,
) (number, end int64, _ error) {
	oldest, err := r.table.Archive().After(ctx, math.MinInt64, 1)
	if err != nil || len(oldest) == 0 {
		return 0, 0, err
	}
	notBefore := time.UnixMicro(epoch.UnixMicro() + oldest[0].Created).Add(-zoneSkew)
	reader := kclient.LogReader{
		Client: r.client, Partition: kclient.PartitionOf(l.name, partition),
		Isolation: kclient.ReadCommitted,
	}
	to, answered := l.ends[partition]
	if !answered && partition < l.partitions {
		return 0, 0, fmt.Errorf("topic %q: %w", l.name, errUnsure)
	}
	for window := int64(firstWindow); to > 0; window = min(32*window, maxWindow) {
		from := max(to-window, 0)
		offsets := map[outbox.RowName]int64{}
		isOlder := false // than all kept rows
		err := reader.Scan(ctx, from, to, func(record *kgo.Record) error {
			if name, found := nameOf(record); found {
				offsets[name] = record.Offset
				isOlder = isOlder || record.Timestamp.Before(notBefore)
			}
			return nil
		})
		if err != nil {
			return 0, 0, err
		}
		row, err := finder.LastOf(ctx, l.name, slices.Collect(maps.Keys(offsets)))
		if err != nil || row.Number == 0 && isOlder {
			return 0, 0, err
		}
		if row.Number != 0 {
			return row.Number, offsets[outbox.RowName{ID: row.ID, Created: row.Created}] + 1, nil
		}
		to = from
	}
	return 0, 0, nil
}

// nameOf returns the row that a record's header names.
func nameOf(record *kgo.Record) (name outbox.RowName, found bool) {
	rest, created, _ := strings.CutLast(kclient.Header(record, rowHeader), ":")
	_, id, _ := strings.CutLast(rest, ":")
	var idErr, createdErr error
	name.ID, idErr = strconv.ParseInt(id, 10, 64)
	name.Created, createdErr = strconv.ParseInt(created, 10, 64)
	return name, idErr == nil && createdErr == nil
}
