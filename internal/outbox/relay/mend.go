package relay

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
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
	"oncelog/survey"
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
	// doubtful means that compaction has removed what would show whether anything is lost.
	doubtful bool
}

// A topicError concerns only the topic that is being mended.
type topicError struct{ error }

// mend makes debts of the lost records, or reports a gap. The next receipt stores the result; until
// then any relay finds the loss again.
func (r *relay) mend(ctx context.Context, losses []loss) error {
	for _, l := range losses {
		mark := r.last.Marks[l.name]
		finder, keeps := r.table.Archive().(outbox.RowFinder)
		name := digest(l.id, mark.Ends)
		vouched := l.doubtful && (!keeps || r.takesOver(name))
		mark.Ends = slices.Clone(mark.Ends)
		for _, partition := range l.lost {
			mark.Ends[partition].Epoch = outbox.NoEpoch
			if !vouched {
				mark.Ends[partition] = outbox.End{}
			}
		}
		var err error
		switch {
		case vouched && r.takesOver(name):
		case l.doubtful && keeps && !r.isUnrelated(name):
			err = topicError{r.ask("it may have gone back, and compaction hides whether it has "+
				"got the relay's records up to %s. If it has, start the relay with --take-over "+
				"%s. To send the kept rows after its last one again, start it with "+
				"--unrelated-to %[2]s", timeOf(mark), name)}
		case keeps && l.isReadable():
			mark, err = r.owe(ctx, finder, l, mark)
		case keeps && !r.isUnrelated(name):
			err = r.ask("topic %q has lost records, and the relay must read it to find out "+
				"which. Give this user the right read on it, or give those rows up: start the "+
				"relay with --unrelated-to %s", l.name, name)
		default:
			err = r.giveUp(ctx, l, name)
		}
		if why, isOfTopic := errors.AsType[topicError](err); isOfTopic {
			r.noteUnsure(l.name, why)
			continue
		}
		if err != nil {
			return err
		}
		if len(mark.Ends) > len(l.epochs) {
			mark.Ends = mark.Ends[:len(l.epochs)]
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
			return r.ask("topic %q may have lost records whose rows are in the table %s. Start "+
				"the relay with --keep, or give them up: start it with --unrelated-to %s", l.name,
				r.Names.SentTable(), name)
		}
	}
	if l.doubtful {
		r.say("Topic %q may have gone back, and compaction hides whether it has the relay's last "+
			"records.", l.name)
		return nil
	}
	return r.reportGap(ctx, fmt.Sprintf("Topic %q has lost the last records of %s, as after a "+
		"restore. The relay has written to it until %s.", l.name,
		prose.Count(len(l.lost), "partition"), timeOf(r.last.Marks[l.name])))
}

func timeOf(mark outbox.Mark) string {
	return time.UnixMilli(mark.Time).UTC().Format(time.RFC3339)
}

// owe makes a debt of the kept rows that a topic lacks, and returns the mark of those that it has.
func (r *relay) owe(
	ctx context.Context, finder outbox.RowFinder, l loss, mark outbox.Mark,
) (outbox.Mark, error) {
	restored := l.replaces(mark)
	placed := len(mark.Ends) // the partitions among which the keys have chosen
	since := mark.Since
	if restored {
		mark = resized(mark, l.checkedTopic, r.history.sent)
	}
	has := slices.Repeat([]int64{r.history.sent}, len(mark.Ends))
	var trimmed []int // the partitions whose last kept row may have been removed on purpose
	var shared []int  // those of a compacted topic in which others have written after that row
	rules, err := r.producer.Rules(ctx, l.name)
	if err != nil {
		return mark, topicError{err}
	}
	for i := range has {
		if !restored && !slices.Contains(l.lost, int32(i)) {
			continue
		}
		start, end, err := r.boundsOf(ctx, l, int32(i))
		if err != nil {
			return mark, topicError{err}
		}
		has[i], mark.Ends[i], err = r.lastKept(ctx, finder, l.partition(int32(i)), start, end)
		if err != nil {
			return mark, err
		}
		if has[i] == 0 && start > 0 {
			trimmed = append(trimmed, i)
		} else if rules.NeedsKey && end > mark.Ends[i].Offset+1 {
			shared = append(shared, i)
		}
	}
	// A backup has all transactions up to one point. That decides where the records cannot.
	hasAny := slices.Min(has)
	if restored {
		hasAny = slices.Max(has)
		for i := range has {
			if !slices.Contains(l.lost, int32(i)) || slices.Contains(trimmed, i) ||
				slices.Contains(shared, i) {
				has[i] = hasAny
			}
		}
	}
	r.say("Topic %q has lost records, as after a restore. Its rows in the table %s are sent again.",
		l.name, r.Names.SentTable())
	if trimmed != nil {
		r.Notef("A partition of topic %q has none of those rows left, so it may get rows again "+
			"whose records were deleted from it.", l.name)
	}
	if shared != nil {
		r.Notef("Compaction may have removed the last of those rows that topic %q had. Such a "+
			"row may come back in place of a later value of its key. A row that the topic had "+
			"lost already before its backup may be left out.", l.name)
	}
	has = has[:placed]
	if err := r.checkKeptAfter(ctx, finder, l.name, hasAny); err != nil {
		return mark, err
	}
	return r.addDebt(l.name, mark, has, hasAny, since), nil
}

// addDebt makes a topic owe the rows after has and hasAny, and those that it owes already. It
// returns the mark with those bounds; see outbox.Mark.
func (r *relay) addDebt(
	topic string, mark outbox.Mark, has []int64, hasAny, since int64,
) outbox.Mark {
	if earlier, owed := r.last.Debts[topic]; owed {
		hasAny = min(hasAny, max(earlier, mark.HasAny))
		since = max(since, mark.HasSince)
		for i := range has {
			had := earlier
			if len(mark.Has) == len(has) {
				had = max(earlier, mark.Has[i])
			}
			has[i] = min(has[i], had)
		}
	}
	mark.Has = has
	mark.HasAny = hasAny
	mark.HasSince = since
	debts := map[string]int64{}
	maps.Copy(debts, r.last.Debts)
	debts[topic] = min(slices.Min(has), hasAny)
	r.last.Debts = debts
	return mark
}

// checkKeptAfter reports a gap unless all rows after a number are kept. Nothing says which topics
// the others were for.
func (r *relay) checkKeptAfter(
	ctx context.Context, finder outbox.RowFinder, topic string, number int64,
) error {
	kept, err := finder.CountBetween(ctx, number, r.history.sent)
	if missing := r.history.sent - number - kept; err == nil && missing > 0 {
		return r.showGap(ctx, fmt.Sprintf("Topic %q may lack more records: of the rows after its "+
			"last one, the table %s lacks %d. Nothing is lost if those were sent before the "+
			"backup, or to other topics.", topic, r.Names.SentTable(), missing))
	}
	return err
}

func (l loss) partition(index int32) survey.TopicPartition {
	return kclient.PartitionOf(l.name, index)
}

// boundsOf returns the offsets of a partition among which the relay's last record is.
func (r *relay) boundsOf(ctx context.Context, l loss, index int32) (start, end int64, _ error) {
	if index >= l.partitions() {
		return 0, 0, nil
	}
	p := l.partition(index)
	asked := []survey.TopicPartition{p}
	leader := r.leaderOf(l.name, index)
	starts, _, _ := survey.ListOffsets(ctx, leader, asked, kclient.Earliest, kclient.ReadCommitted)
	stable, _, _ := survey.ListOffsets(ctx, leader, asked, kclient.Latest, kclient.ReadCommitted)
	end, answered := l.ends[index]
	mark := r.last.Marks[l.name]
	switch {
	case !answered || len(starts) == 0 || len(stable) == 0:
		return 0, 0, errUnsure
	case l.replaces(mark): // An open transaction has begun after the restore.
		return starts[p], stable[p], nil
	case stable[p] < min(end, mark.Ends[index].Offset):
		return 0, 0, fmt.Errorf("a transaction is open in %s", p)
	}
	return starts[p], min(end, mark.Ends[index].Offset), nil
}

// lastKept returns the number of the last kept row whose record is between two offsets, and the
// end that this record makes. Both are zero if there is none.
func (r *relay) lastKept(
	ctx context.Context, finder outbox.RowFinder, p survey.TopicPartition, start, to int64,
) (number int64, end outbox.End, _ error) {
	oldest, err := r.table.Archive().After(ctx, math.MinInt64, 1)
	if err != nil || len(oldest) == 0 {
		return 0, outbox.End{}, err
	}
	notBefore := time.UnixMicro(epoch.UnixMicro() + oldest[0].Created).Add(-zoneSkew)
	reader := kclient.LogReader{Client: r.client, Partition: p, Isolation: kclient.ReadCommitted}
	for window := int64(firstWindow); to > start; window = min(32*window, maxWindow) {
		from := max(to-window, start)
		found := map[outbox.RowName]sentRecord{}
		isOlder := false // than all kept rows
		err := reader.Scan(ctx, from, to, func(record *kgo.Record) error {
			if name, named := nameOf(record); named {
				found[name] = sentRecord{endOf(record, record.LeaderEpoch), hashOf(record)}
				isOlder = isOlder || record.Timestamp.Before(notBefore)
			}
			return nil
		})
		if err != nil {
			return 0, outbox.End{}, topicError{err}
		}
		number, end, err := lastAmong(ctx, finder, p.Topic, found)
		if err != nil || number != 0 || isOlder {
			return number, end, err
		}
		to = from
	}
	return 0, outbox.End{}, nil
}

// A sentRecord is the last record that names a row.
type sentRecord struct {
	end  outbox.End
	hash uint64
}

// lastAmong is like lastKept for some records. It deletes those from found that have a row's
// earlier content.
func lastAmong(
	ctx context.Context, finder outbox.RowFinder, topic string, found map[outbox.RowName]sentRecord,
) (number int64, end outbox.End, _ error) {
	for {
		row, updated, err := finder.LastOf(ctx, topic, slices.Collect(maps.Keys(found)))
		if err != nil || row.Number == 0 {
			return 0, outbox.End{}, err
		}
		name := outbox.RowName{ID: row.ID, Created: row.Created}
		kept := &kgo.Record{Key: row.Key, Value: row.Value}
		kept.Headers, _ = headersOf("", row) // They have been sent.
		if !updated || hashOf(kept) == found[name].hash {
			return row.Number, found[name].end, nil
		}
		delete(found, name)
	}
}

// hashOf covers what a row has put in its record, without the header that names the row.
func hashOf(record *kgo.Record) uint64 {
	hash := fnv.New64a()
	add := func(field []byte) {
		hash.Write(fmt.Append(nil, len(field), field == nil))
		hash.Write(field)
	}
	add(record.Key)
	add(record.Value)
	for _, header := range record.Headers {
		if header.Key != rowHeader {
			add([]byte(header.Key))
			add(header.Value)
		}
	}
	return hash.Sum64()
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
