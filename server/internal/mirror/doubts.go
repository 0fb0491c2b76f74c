package mirror

import (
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
	doubted := d.awaitComparisons(c, limited)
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
// returns the result of uncompared, which means nothing if c.ctx is done.
func (d *director) awaitComparisons(
	c *settingsCopy, among func(topic string) bool,
) (doubted map[string]bool) {
	read := time.Now()
	var polled *nodeStates
	for d.link.node.Image().NumTopics() > 1 && sleep.For(c.ctx, pollTime) {
		polled = d.pollAll(c.ctx, d.newPoll(d.ledger))
		var diverged bool
		doubted, diverged = uncompared(polled.copies(), among, polled.asked.Sub(read),
			d.link.memory())
		if len(doubted) == 0 || diverged || time.Since(read) > attemptTime {
			break
		}
	}
	// The connections that have brought the settings may lead elsewhere than those of the fetchers.
	// So the fetchers get new ones, and the source must have what the old ones have brought.
	if polled != nil && len(doubted) == 0 && d.link.source.hasDialedSince(d.asked) {
		polled = d.pollAll(c.ctx, d.newRound())
	}
	names := slices.Sorted(maps.Keys(c.layout.topics))
	if polled != nil && polled.checkWithin(d.link.source.knownEnds(c.ctx, c.layout, names)) != nil {
		for _, p := range polled.copies() {
			doubted[p.topic] = true
		}
	}
	d.waited += time.Since(read)
	return doubted
}

// uncompared returns those of some topics with a partition for which the source has not responded
// within age, or whose old log is still served. After a divergence of any partition, it returns all
// of them.
func uncompared(
	copies []copyState, among func(string) bool, age time.Duration, m *memory,
) (_ map[string]bool, diverged bool) {
	found := map[string]bool{}
	diverged = slices.ContainsFunc(copies, m.hasDiverged)
	for _, c := range copies {
		if among(c.topic) && (diverged || c.state == nil || c.isReplaced() ||
			c.Silence > age && c.Problem != errGap.Error()) {
			found[c.topic] = true
		}
	}
	return found, diverged
}

// isReplaced reports whether a new copy is to replace a log. The responses for that copy prove
// nothing about the log, which may have records that a restore of the source has undone.
func (s *state) isReplaced() bool { return s.Recopying || s.ReadyEnd > 0 || s.Installing }
