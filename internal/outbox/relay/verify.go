package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// The marks show only that a topic has lost its last records. A partial restore leaves holes before
// them, which only a search for every kept row finds. That takes long, so an operator asks for it.
//
// The request stays in the database, and the receipts say which one they have served. So the active
// relay serves it, and does so again if the brokers go back to a time before the search.

// requestVerifications stores Options.Verify, once.
func (r *relay) requestVerifications(ctx context.Context) error {
	if r.requested {
		return nil
	}
	for _, topic := range r.Verify {
		if err := r.requestVerification(ctx, topic); err != nil {
			return err
		}
	}
	r.requested = true
	return nil
}

func (r *relay) requestVerification(ctx context.Context, topic string) error {
	if keeper, keeps := r.table.(outbox.VerificationKeeper); keeps {
		return keeper.RequestVerification(ctx, topic)
	}
	return nil
}

// verifyTopics serves the requests that the receipts have not, and reports whether all are served.
func (r *relay) verifyTopics(ctx context.Context) (complete bool, _ error) {
	finder, keeps := r.table.Archive().(outbox.RowFinder)
	keeper, verifies := r.table.(outbox.VerificationKeeper)
	if !keeps || !verifies {
		return true, nil
	}
	requests, err := keeper.Verifications(ctx)
	if err != nil {
		return false, err
	}
	complete = true
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		if r.last.Verified[name] == requests[name].Round {
			continue
		}
		if _, owed := r.last.Debts[name]; owed {
			complete = false
			continue
		}
		err := r.verify(ctx, finder, keeper, name, requests[name])
		if why, isOfTopic := errors.AsType[topicError](err); isOfTopic {
			r.remind(name, "Topic %q is not verified, so no kept row expires: %v.", name, why)
			complete = false
		} else if err != nil {
			return false, err
		}
	}
	return complete, nil
}

// verify makes a debt of the kept rows that a topic lacks, and stores it.
func (r *relay) verify(
	ctx context.Context, finder outbox.RowFinder, keeper outbox.VerificationKeeper, name string,
	request outbox.Verification,
) error {
	for _, hole := range request.Holes {
		if hole.Round > r.last.Verified[name] { // The brokers have lost the rows that filled it.
			if err := r.checkKeptAfter(ctx, finder, name, hole.Number-1); err != nil {
				return err
			}
		}
	}
	s, owed, err := r.findHole(ctx, finder, name)
	if err != nil {
		return err
	}
	if s != nil {
		holes := append(request.Holes, outbox.Hole{Round: request.Round, Number: owed.lowest})
		if err := keeper.StoreHoles(ctx, name, slices.Compact(holes)); err != nil {
			return err
		}
		mark := resized(r.last.Marks[name], s.checkedTopic, r.history.sent)
		bounds := owed.bounds
		r.setMark(name, r.addDebt(name, mark, bounds.Has, bounds.HasAny, bounds.HasSince))
	}
	verified := map[string]int64{}
	maps.Copy(verified, r.last.Verified)
	verified[name] = request.Round
	r.last.Verified = verified
	err = r.producer.commitReceipt(context.WithoutCancel(ctx), r.id, r.last)
	return cmp.Or(err, r.producer.checkEnded())
}

// findHole returns the search that has found one, or nil, and the rows to send again.
func (r *relay) findHole(
	ctx context.Context, finder outbox.RowFinder, name string,
) (_ *search, owed rowSet, _ error) {
	kept, err := finder.UpTo(ctx, name, math.MaxInt64, 1)
	if err != nil {
		return nil, owed, err
	}
	if len(kept) == 0 {
		r.Notef("Topic %q has no kept rows to look for.", name)
		return nil, owed, nil
	}
	s, err := r.searchOfAll(ctx, name)
	if err != nil {
		return nil, owed, topicError{err}
	}
	question := digest("verify", s.id)
	if asked := r.history.asked[question]; asked != nil {
		return nil, owed, asked
	}
	r.Notef("Looking for the record of each kept row of topic %q. New rows wait meanwhile.", name)
	owed, err = r.checkBounds(ctx, finder, s, question)
	switch {
	case err != nil:
	case owed.count > 0:
		return s, owed, nil
	case s.doubtful.count > 0:
		r.Notef("Topic %q stays as it is.", name)
	case s.compacts && s.trimmed == 0:
		r.Notef("Topic %q is compacted, and has the last kept row of each key.", name)
	case s.trimmed > 0:
		r.Notef("Topic %q has its kept rows, except for %s that retention or a trim has removed.",
			name, prose.Count(s.trimmed, "row"))
	default:
		r.Notef("Topic %q has all of its kept rows.", name)
	}
	return nil, owed, err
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
