package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// A loss names the partitions of a topic that lack the relay's last records.
type loss struct {
	topicView
	lost []int32
	// holes are other partitions of a restored topic, whose last records are removed.
	holes []int32
	// doubtful means that the records are removed that would show whether anything is lost.
	doubtful bool
}

func (l loss) mayBeLost(partition int32) bool {
	return slices.Contains(l.lost, partition) || slices.Contains(l.holes, partition)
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
			r.noteGap(l.name)
		}
		if why, isOfTopic := errors.AsType[topicError](err); isOfTopic {
			r.noteUnsure(l.name, why.error)
			continue
		}
		if err != nil {
			return err
		}
		if len(mark.Ends) > len(l.epochs) {
			mark.Ends = mark.Ends[:len(l.epochs)]
			mark.Since = r.history.sent
		}
		if l.replaces(r.last.Marks[l.name]) {
			r.producer.PurgeTopicsFromProducing(l.name) // The client has the earlier topic's id.
		}
		mark.Lost = r.last.Marks[l.name].Lost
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
		spans[i], err = r.spanOf(ctx, l, i)
		if err != nil {
			return mark, topicError{err}
		}
		if !restored && !l.mayBeLost(i) {
			continue
		}
		number, end, err := r.lastKept(ctx, finder, l.partition(i), spans[i])
		if err != nil {
			return mark, err
		}
		newest = max(newest, number)
		if !l.mayBeLost(i) {
			continue
		}
		mark.Ends[i] = end
		has[i] = number
		if number == 0 && spans[i].start > 0 || rules.NeedsKey && spans[i].end > end.Offset+1 {
			removed = append(removed, i)
		}
	}
	bounds.Has = has[:placed]
	bounds.HasAny = slices.Min(has)
	if restored {
		bounds = atBackup(bounds, newest, removed)
	}
	owed, err := r.checkBounds(ctx, finder,
		&search{loss: l, spans: spans, compacts: rules.NeedsKey, bounds: bounds}, name)
	if err != nil {
		return mark, err
	}
	bounds = owed.bounds
	r.say("Topic %q may have lost records, as after a restore. The rows in the table %s that it "+
		"lacks are sent again.", l.name, r.Names.SentTable())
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

// checkBounds returns the rows whose records are missing, with bounds that pass over none of them.
// It asks an operator if such records may have been removed on purpose. The answer concerns only
// the rows that the question has named.
func (r *relay) checkBounds(
	ctx context.Context, finder outbox.RowFinder, s *search, name string,
) (rowSet, error) {
	if err := r.findUnseen(ctx, finder, s); err != nil {
		return rowSet{}, err
	}
	owed := s.unseen
	switch answer := digest(name, s.doubtful.highest); {
	case s.doubtful.count == 0, r.isUnrelated(name), r.isUnrelated(answer):
	case r.takesOver(answer):
		owed = s.certain
	default:
		question := topicError{r.ask("it lacks the records of %s, among the numbers %d to %d, "+
			"although it has later rows. If retention, a trim or compaction has removed all of "+
			"those, start the relay with --take-over %s. To send the rows from there on again, "+
			"start it with --unrelated-to %[4]s", prose.Count(s.doubtful.count, "kept row"),
			s.doubtful.lowest, s.doubtful.highest, answer)}
		r.history.asked[name] = question
		return rowSet{}, question
	}
	if owed.count == 0 {
		return owed, nil
	}
	r.Notef("Topic %q lacks the kept row %d although it has later rows. Some of those get a "+
		"second record.", s.name, owed.lowest)
	return owed, r.checkKeptAfter(ctx, finder, s.name, owed.lowest-1)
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
		r.noteGap(topic)
		return r.showGap(ctx, fmt.Sprintf("Topic %q may lack more records: of the rows after its "+
			"last one, the table %s lacks %d. Nothing is lost if those were sent before the "+
			"backup, or to other topics. If they return to that table, start the relay once with "+
			"--verify.", topic, r.Names.SentTable(), missing))
	}
	return err
}
