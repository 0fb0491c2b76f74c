package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/sleep"
)

// A source that was put back has its earlier settings too. They may compact or delete records that
// only the mirror still has. So the mirror takes a setting that keeps less only while nothing has
// diverged, and once the topic has been compared since the setting was read.

// withoutDoubtfulLimits gives the changes their cautious settings, where those must stay.
func (d *director) withoutDoubtfulLimits(
	c *settingsCopy, changes []cluster.MirroredTopic,
) []cluster.MirroredTopic {
	if len(c.cautious) == 0 {
		return changes
	}
	limited := func(topic string) bool { return c.cautious[topic] != nil }
	disagreement := c.checkAgreement(settingsReads)
	wanted := map[string]map[string]string{}
	for _, t := range changes {
		if limited(t.Name) {
			wanted[t.Name] = t.Configs
		}
	}
	doubted := map[string]bool{}
	if disagreement == nil {
		_, doubted = d.awaitComparisons(c, fmt.Sprintf("limits %q", wanted), limited)
	}
	im := d.link.node.Image()
	for i, t := range changes {
		switch {
		case !limited(t.Name):
		case doubted[t.Name], c.ctx.Err() != nil, disagreement != nil:
			changes[i].Configs = c.cautious[t.Name]
			c.found.problems.add(t.Name, -1, "its new retention or cleanup policy is not copied "+
				"until the source is known to have all records that were copied")
		default:
			d.link.log.Info("the source keeps less of a topic than before", "topic", t.Name,
				"before", im.Config(kmsg.ConfigResourceTypeTopic, t.Name), "after", t.Configs)
		}
	}
	return changes
}

// awaitComparisons waits briefly for the source to respond for the partitions of some topics. It
// returns the last poll, which may be nil, and the result of uncompared, which means nothing if
// c.ctx is done. wanted describes the change that depends on that.
func (d *director) awaitComparisons(
	c *settingsCopy, wanted string, among func(topic string) bool,
) (polled *nodeStates, doubted map[string]bool) {
	if d.link.node.Image().NumTopics() <= 1 {
		return nil, nil
	}
	read := time.Now()
	polled, doubted = d.pollUntilCompared(c.ctx, d.newPoll(d.ledger), among, read)
	// The connections that have brought the settings may lead elsewhere than those of the fetchers.
	// A slow round goes on for as long as the source wants the same change.
	inRound := c.previous.awaited[wanted]
	if len(doubted) == 0 {
		if !inRound && d.link.source.hasDialedSince(d.asked) {
			d.asked = time.Now()
		}
		inRound = true
		polled, doubted = d.pollUntilCompared(c.ctx, d.roundPoll(), among, read)
	}
	if inRound && len(doubted) > 0 {
		c.found.awaited[wanted] = true
	}
	names := slices.Sorted(maps.Keys(c.layout.topics))
	if polled.checkWithin(d.link.source.knownEnds(c.ctx, c.layout, names, asConsumer)) != nil {
		for _, p := range polled.copies() {
			doubted[p.topic] = true
		}
	}
	d.waited += time.Since(read)
	return polled, doubted
}

// hasAllRecords reports whether the source is known to have all that was copied, so that its rights
// were granted for these records.
func (d *director) hasAllRecords(c *settingsCopy, wanted string) bool {
	polled, doubted := d.awaitComparisons(c, wanted, func(string) bool { return true })
	return len(doubted) == 0 && c.ctx.Err() == nil &&
		(polled == nil || !slices.ContainsFunc(polled.copies(), d.link.memory().mayDiffer))
}

// mayDiffer reports whether a copy that counts as compared may have other records than the source.
func (m *memory) mayDiffer(c copyState) bool {
	_, unverified := m.Unverified[c.key.Topic][c.key.Index]
	inGap := c.state != nil && c.Problem == errGap.Error()
	return (unverified || inGap) && !m.keeps(c.key.Topic) // A kept topic gets no new reader.
}

// pollUntilCompared repeats a poll until no topic is uncompared since a time, or that is unlikely.
func (d *director) pollUntilCompared(
	ctx context.Context, p *poll, among func(string) bool, since time.Time,
) (*nodeStates, map[string]bool) {
	for began := time.Now(); ; {
		polled := d.pollAll(ctx, p)
		doubted, diverged := uncompared(polled.copies(), among, polled.asked.Sub(since), p.Round,
			d.link.memory())
		if len(doubted) == 0 || diverged || time.Since(began) > attemptTime ||
			!sleep.For(ctx, pollTime) {
			return polled, doubted
		}
	}
}

// uncompared returns those of some topics with a partition for which the source has not responded
// within age, that has not ended a round other than 0, or whose old log is still served. After a
// divergence of any partition, it returns all of them.
func uncompared(
	copies []copyState, among func(string) bool, age time.Duration, round int64, m *memory,
) (_ map[string]bool, diverged bool) {
	found := map[string]bool{}
	diverged = slices.ContainsFunc(copies, m.hasDiverged)
	for _, c := range copies {
		if among(c.topic) && (diverged || c.state == nil || c.isReplaced() ||
			(c.Silence > age || round != 0 && c.Compared != round) && c.Problem != errGap.Error()) {
			found[c.topic] = true
		}
	}
	return found, diverged
}

// isReplaced reports whether a new copy is to replace a log. The responses for that copy prove
// nothing about the log, which may have records that a restore of the source has undone.
func (s *state) isReplaced() bool { return s.Recopying || s.ReadyEnd > 0 || s.Installing }
