package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// The marks show only that a topic has lost its last records. A partial restore leaves holes before
// them, which only a search for every kept row finds. That takes long, so an operator asks for it.

// verifyTopics verifies those of Options.Verify that it has not yet, and reports whether all are.
func (r *relay) verifyTopics(ctx context.Context) (complete bool, _ error) {
	finder, keeps := r.table.Archive().(outbox.RowFinder)
	complete = true
	for _, name := range r.Verify {
		if !keeps || r.history.verified[name] {
			continue
		}
		if _, owed := r.last.Debts[name]; owed {
			complete = false
			continue
		}
		err := r.verify(ctx, finder, name)
		if why, isOfTopic := errors.AsType[topicError](err); isOfTopic {
			r.remind(name, "Topic %q is not verified, so no kept row expires: %v.", name, why)
			complete = false
			continue
		}
		if err != nil {
			return false, err
		}
		r.history.verified[name] = true
	}
	return complete, nil
}

// verify makes a debt of the kept rows that a topic lacks, and stores it.
func (r *relay) verify(ctx context.Context, finder outbox.RowFinder, name string) error {
	s, err := r.searchOfAll(ctx, name)
	if err != nil {
		return topicError{err}
	}
	question := digest("verify", s.id)
	if asked := r.history.asked[question]; asked != nil {
		return asked
	}
	r.Notef("Looking for the record of each kept row of topic %q. New rows wait meanwhile.", name)
	bounds, err := r.checkBounds(ctx, finder, s, question)
	if err != nil {
		return err
	}
	if r.takesOver(question) {
		r.Notef("Topic %q stays as it is.", name)
		return nil
	}
	if s.lowest == 0 && s.trimmed > 0 {
		r.Notef("Topic %q has its kept rows, except for %s that retention or a trim has removed.",
			name, prose.Count(s.trimmed, "row"))
		return nil
	}
	if s.lowest == 0 {
		r.Notef("Topic %q has all of its kept rows.", name)
		return nil
	}
	mark := resized(r.last.Marks[name], s.checkedTopic, r.history.sent)
	r.setMark(name, r.addDebt(name, mark, bounds.Has, bounds.HasAny, bounds.HasSince))
	err = r.producer.commitReceipt(context.WithoutCancel(ctx), r.id, r.last)
	return cmp.Or(err, r.producer.checkEnded())
}

// searchOfAll returns a search of a whole topic for all of its kept rows.
func (r *relay) searchOfAll(ctx context.Context, name string) (*search, error) {
	views, err := r.view(ctx, []string{name})
	if err != nil {
		return nil, err
	}
	v, exists := views[name]
	if !exists || !v.isReadable() {
		return nil, errors.New("it does not exist, or this user may not read it")
	}
	if _, marked := r.last.Marks[name]; marked && r.checked[name].id != v.id {
		return nil, errors.New("its last records have yet to be checked")
	}
	rules, err := r.producer.Rules(ctx, name)
	if err != nil {
		return nil, err
	}
	mark := resized(r.last.Marks[name], v.checkedTopic, r.history.sent)
	s := &search{loss: loss{topicView: v}, compacts: rules.NeedsKey, whole: true}
	s.bounds.Has = slices.Repeat([]int64{r.history.sent}, int(v.partitions()))
	s.bounds.HasAny = r.history.sent
	s.bounds.HasSince = mark.Since
	for i := range v.partitions() {
		p := s.partition(i)
		stable, err := r.stableSpan(ctx, p)
		if err != nil {
			return nil, err
		}
		if stable.end < mark.Ends[i].Offset {
			return nil, fmt.Errorf("a transaction is open in %s", p)
		}
		s.lost = append(s.lost, i)
		s.spans = append(s.spans, stable)
	}
	return s, nil
}

// stableSpan returns the offsets of a partition that a consumer of committed records can read.
func (r *relay) stableSpan(ctx context.Context, p survey.TopicPartition) (span, error) {
	asked := []survey.TopicPartition{p}
	leader := r.leaderOf(p.Topic, p.Partition)
	starts, _, _ := survey.ListOffsets(ctx, leader, asked, kclient.Earliest, kclient.ReadCommitted)
	stable, _, _ := survey.ListOffsets(ctx, leader, asked, kclient.Latest, kclient.ReadCommitted)
	if len(starts) == 0 || len(stable) == 0 {
		return span{}, errUnsure
	}
	return span{starts[p], stable[p]}, nil
}
