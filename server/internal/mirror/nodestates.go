package mirror

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/protocol/report"
)

const leaderless = "it has no leader on the mirror"

// A nodeStates holds the merged answers of the brokers to one call.
type nodeStates struct {
	im     *cluster.Image
	asked  time.Time
	states map[key]*state
	nodes  map[int32]*answer // a node that has failed has only a Problem
}

// unless returns a note about each topic with partitions whose leader has not answered, or whose
// state is not ok.
func (c *nodeStates) unless(ok func(*state) bool, text string) []report.MirrorNote {
	var list notes
	eachPartition(c.im, func(t *cluster.Topic, k key) {
		switch s := c.states[k]; {
		case s == nil:
			list.add(t.Name, k.Index, leaderless)
		case !ok(s) && s.Problem != "":
			list.add(t.Name, k.Index, s.Problem)
		case !ok(s):
			list.add(t.Name, k.Index, text)
		}
	})
	return list
}

// lacks returns the partitions that do not have a sample.
func (c *nodeStates) lacks(s *sample) []report.MirrorNote {
	return c.unless(func(p *state) bool { return p.has(s, p.HW, c.asked) },
		"it is not copied and replicated yet")
}

// has reports whether a copy with the given end had a sample when it was asked. A copy that has not
// heard from the source since the sample may have other records at those offsets.
func (p *state) has(s *sample, end int64, asked time.Time) bool {
	return !p.Stopped && end >= s.Ends.of(p.Key) && p.Silence <= max(asked.Sub(s.Time), 0) &&
		!p.outdates(s, asked)
}

// outdates reports whether a copy can never have a sample. The source may have lost the sample's
// uncopied records and got others, which no comparison shows.
func (p *state) outdates(s *sample, asked time.Time) bool {
	return s.Ends.of(p.Key) > 0 && p.resumedWithin(asked.Sub(s.Time))
}

func (p *state) resumedWithin(age time.Duration) bool { return p.Unbroken > 0 && p.Unbroken < age }

// checkWithin returns an error if a copy was longer than the source's log is later. ends has -1 for
// an unknown end. The fetchers do not notice that if their connections lead to the original of a
// copy that the source's addresses now lead to.
func (c *nodeStates) checkWithin(ends offsets) error {
	for _, p := range c.copies() {
		if end := ends.of(p.key); p.state != nil && !p.Stopped && ends.has(p.key) && end >= 0 &&
			end < p.End {
			return topicError{p.topic, p.key.Index, diverged(p.End)}
		}
	}
	return nil
}

// endsBeside returns the high watermarks of the topics that a sample lacks. None is below that of
// the last sample, which may be nil: nothing can refill such a log, so its loss must stay known.
func (c *nodeStates) endsBeside(s, last *sample) (ends offsets, err error) {
	last = cmp.Or(last, new(sample))
	ends = offsets{}
	eachPartition(c.im, func(t *cluster.Topic, k key) {
		switch state := c.states[k]; {
		case s.Ends[k.Topic] != nil:
		case state == nil:
			err = topicError{t.Name, k.Index, errors.New(leaderless)}
		default:
			ends[k.Topic] = append(ends[k.Topic], max(state.HW, last.Ends.of(k), last.Kept.of(k)))
		}
	})
	return ends, err
}

// partition returns the metadata of a partition that c.im has.
func (c *nodeStates) partition(k key) *cluster.Partition {
	return &c.im.TopicByID(parseIDs([]string{k.Topic})[0]).Partitions[k.Index]
}

// mayHold reports whether a replica has a ready copy, or has not answered a poll.
func (c *nodeStates) mayHold(k key) bool {
	return slices.ContainsFunc(c.partition(k).Replicas, func(id int32) bool {
		a := c.nodes[id]
		return a == nil || a.Settings == nil ||
			slices.ContainsFunc(a.Ready, func(at position) bool { return at.Key == k })
	})
}

// heard returns when the source has last responded for any partition, or zero.
func (c *nodeStates) heard() (last time.Time) {
	for _, p := range c.states {
		if at := c.asked.Add(-p.Silence); p.Silence > 0 && at.After(last) {
			last = at
		}
	}
	return last
}

// A copyState is a partition with its state, which is nil if no leader has answered.
type copyState struct {
	topic string
	key   key
	*state
	hasPast bool // the partition is not known to be in its first leader epoch
	// lacksDirectory means that its only replica is in a log directory that its node cannot use.
	lacksDirectory bool
}

// copies returns the partitions in the order of their topics and indexes.
func (c *nodeStates) copies() (list []copyState) {
	eachPartition(c.im, func(t *cluster.Topic, k key) {
		p := &t.Partitions[k.Index]
		list = append(list, copyState{
			t.Name, k, c.states[k], !p.IsInFirstEpoch(),
			len(p.Replicas) == 1 && c.im.Offline(p, p.Replicas[0]),
		})
	})
	return list
}

func (c *nodeStates) open() []*txnRanges { return openIn(c.copies()) }

// openIn returns the runs that are open.
func openIn(copies []copyState) (open []*txnRanges) {
	for _, c := range copies {
		if c.state != nil && c.Open != nil {
			open = append(open, &txnRanges{Key: c.key, Runs: c.Open})
		}
	}
	return open
}

// trimmed returns the topics with a log that seems to start above 0 on the source.
func (c *nodeStates) trimmed() (names []string) {
	eachPartition(c.im, func(t *cluster.Topic, k key) {
		if s := c.states[k]; s != nil && s.SourceStart > 0 {
			names = append(names, t.Name)
		}
	})
	return slices.Compact(names)
}
