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
	// holes are other partitions of a restored topic, whose last records are removed.
	holes []int32
	// doubtful means that the records are removed that would show whether anything is lost.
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
			err = topicError{r.ask("it may have gone back, and retention or compaction hides "+
				"whether it has got the relay's records up to %s. If it has, start the relay "+
				"with --take-over %s. To send the kept rows after its last one again, start it "+
				"with --unrelated-to %[2]s", timeOf(mark), name)}
		case r.history.asked[name] != nil:
			err = r.history.asked[name]
		case keeps && l.isReadable():
			mark, err = r.owe(ctx, finder, l, mark, name)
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
		return r.showGap(ctx, fmt.Sprintf("Topic %q may have gone back, and retention or "+
			"compaction hides whether it has got the relay's records up to %s.", l.name,
			timeOf(r.last.Marks[l.name])))
	}
	return r.reportGap(ctx, fmt.Sprintf("Topic %q has lost the last records of %s, as after a "+
		"restore. The relay has written to it until %s.", l.name,
		prose.Count(len(l.lost), "partition"), timeOf(r.last.Marks[l.name])))
}

func timeOf(mark outbox.Mark) string {
	return time.UnixMilli(mark.Time).UTC().Format(time.RFC3339)
}

// owe makes a debt of the kept rows that a topic lacks, and returns the mark of those that it has.
// An operator answers its question with name.
func (r *relay) owe(
	ctx context.Context, finder outbox.RowFinder, l loss, mark outbox.Mark, name string,
) (outbox.Mark, error) {
	restored := l.replaces(mark)
	placed := len(mark.Ends) // the partitions among which the keys have chosen
	bounds := outbox.Mark{HasSince: mark.Since}
	if restored {
		mark = resized(mark, l.checkedTopic, r.history.sent)
	}
	has := slices.Repeat([]int64{r.history.sent}, len(mark.Ends))
	spans := make([]span, len(has))
	var removed []int32 // the partitions that may have lost their last rows on purpose
	rules, err := r.producer.Rules(ctx, l.name)
	if err != nil {
		return mark, topicError{err}
	}
	newest := int64(0) // of the rows that are found
	for i := range int32(len(has)) {
		mayBeLost := slices.Contains(l.lost, i) || slices.Contains(l.holes, i)
		if !restored && !mayBeLost {
			continue
		}
		spans[i], err = r.spanOf(ctx, l, i)
		if err != nil {
			return mark, topicError{err}
		}
		number, end, err := r.lastKept(ctx, finder, l.partition(i), spans[i])
		if err != nil {
			return mark, err
		}
		mark.Ends[i] = end
		newest = max(newest, number)
		if !mayBeLost {
			continue
		}
		has[i] = number
		if number == 0 && spans[i].start > 0 || rules.NeedsKey && spans[i].end > end.Offset+1 {
			removed = append(removed, i)
		}
	}
	bounds.Has = has[:placed]
	bounds.HasAny = slices.Min(has)
	if restored && !r.isUnrelated(name) {
		proven := bounds
		bounds = atBackup(proven, newest, removed)
		if err := r.checkAssumed(ctx, l, spans, proven, bounds, name); err != nil {
			return mark, err
		}
	}
	r.say("Topic %q has lost records, as after a restore. Its rows in the table %s are sent again.",
		l.name, r.Names.SentTable())
	if removed != nil {
		r.Notef("Retention, a trim or compaction may have removed the last of those rows that "+
			"topic %q had. Such a row may come back, also in place of a later value of its key.",
			l.name)
	}
	if err := r.checkKeptAfter(ctx, finder, l.name, bounds.HasAny); err != nil {
		return mark, err
	}
	return r.addDebt(l.name, mark, bounds.Has, bounds.HasAny, bounds.HasSince), nil
}

// atBackup raises the bounds that the records cannot show to the newest row of a backup.
func atBackup(bounds outbox.Mark, newest int64, removed []int32) outbox.Mark {
	bounds.HasAny = newest
	bounds.Has = slices.Clone(bounds.Has)
	for _, i := range removed {
		if int(i) < len(bounds.Has) {
			bounds.Has[i] = newest
		}
	}
	return bounds
}

// checkAssumed asks an operator before the relay passes over a row whose record it has not seen.
func (r *relay) checkAssumed(
	ctx context.Context, l loss, spans []span, proven, assumed outbox.Mark, name string,
) error {
	if r.takesOver(name) {
		return nil
	}
	unseen, err := r.findUnseen(ctx, l, spans, proven, assumed)
	if err != nil || unseen == 0 {
		return err
	}
	question := topicError{r.ask("it was restored with the kept row %d, but without the record "+
		"of the earlier row %d. If retention, a trim or compaction has removed that record, start "+
		"the relay with --take-over %s. If the topic had lost records before its backup, start "+
		"it with --unrelated-to %[3]s; rows without a key may then have two records",
		assumed.HasAny, unseen, name)}
	r.history.asked[name] = question
	return question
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

// spanOf returns the offsets of a partition among which the relay's last record is.
func (r *relay) spanOf(ctx context.Context, l loss, index int32) (span, error) {
	if index >= l.partitions() {
		return span{}, nil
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
		return span{}, errUnsure
	case l.replaces(mark): // An open transaction has begun after the restore.
		return span{starts[p], stable[p]}, nil
	case stable[p] < min(end, mark.Ends[index].Offset):
		return span{}, fmt.Errorf("a transaction is open in %s", p)
	}
	return span{starts[p], min(end, mark.Ends[index].Offset)}, nil
}

// lastKept returns the number of the last kept row whose record is in a span, and the end that this
// record makes. Both are zero if there is none.
func (r *relay) lastKept(
	ctx context.Context, finder outbox.RowFinder, p survey.TopicPartition, s span,
) (number int64, end outbox.End, _ error) {
	oldest, err := r.table.Archive().After(ctx, math.MinInt64, 1)
	if err != nil || len(oldest) == 0 {
		return 0, outbox.End{}, err
	}
	notBefore := time.UnixMicro(epoch.UnixMicro() + oldest[0].Created).Add(-zoneSkew)
	reader := r.readerOf(p)
	for window := int64(firstWindow); s.end > s.start; window = min(32*window, maxWindow) {
		from := max(s.end-window, s.start)
		found := map[outbox.RowName]sentRecord{}
		isOlder := false // than all kept rows
		err := reader.Scan(ctx, from, s.end, func(record *kgo.Record) error {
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
		s.end = from
	}
	return 0, outbox.End{}, nil
}

func (r *relay) readerOf(p survey.TopicPartition) *kclient.LogReader {
	return &kclient.LogReader{Client: r.client, Partition: p, Isolation: kclient.ReadCommitted}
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
		if !updated || hashOf(keptRecord(row)) == found[name].hash {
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
