package mirror

import (
	"context"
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

// withoutDoubtfulLimits returns the changes with values that keep no less than the mirror's own,
// where those must stay.
func (d *director) withoutDoubtfulLimits(
	c *settingsCopy, changes []cluster.MirroredTopic,
) []cluster.MirroredTopic {
	im := d.link.node.Image()
	defaults := d.link.ownDefaults()
	limited := map[string]bool{}
	cautious := map[string]map[string]string{}
	for _, t := range changes {
		own := im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		safe := keepingBoth(t.Configs, own, defaults)
		if im.Topic(t.Name) != nil && !maps.Equal(t.Configs, safe) {
			limited[t.Name] = true
			cautious[t.Name] = safe
		}
	}
	if len(limited) == 0 {
		return changes
	}
	doubted := d.awaitComparisons(c.ctx, func(topic string) bool { return limited[topic] })
	for i, t := range changes {
		switch {
		case doubted[t.Name], limited[t.Name] && c.ctx.Err() != nil:
			changes[i].Configs = cautious[t.Name]
			c.found.problems.add(t.Name, -1, "its new retention or cleanup policy is not copied "+
				"until the source is known to have all records that were copied")
		case limited[t.Name]:
			d.link.log.Info("the source keeps less of a topic than before", "topic", t.Name,
				"before", im.Config(kmsg.ConfigResourceTypeTopic, t.Name), "after", t.Configs)
		}
	}
	return changes
}

// keepingBoth returns the source's settings, changed to keep all that the mirror's own keep. It
// leaves delete.retention.ms alone, which removes no value and on which the fetchers rely.
func keepingBoth(source, own, defaults map[string]string) map[string]string {
	result := maps.Clone(source)
	for _, name := range keepingDefaults {
		theirs := effective(source, defaults)[name]
		both := keepingMore(name, theirs, effective(own, defaults)[name])
		if name != "delete.retention.ms" && both != keepingMore(name, theirs, theirs) {
			result[name] = both
		}
	}
	return result
}

// awaitComparisons waits briefly for the source to respond for the partitions of some topics. It
// returns the result of uncompared, which means nothing if ctx is done.
func (d *director) awaitComparisons(
	ctx context.Context, among func(topic string) bool,
) (doubted map[string]bool) {
	for read := time.Now(); d.link.node.Image().NumTopics() > 1 && sleep.For(ctx, pollTime); {
		polled := d.pollAll(ctx, d.newPoll(d.ledger))
		var diverged bool
		doubted, diverged = uncompared(polled.copies(), among, polled.asked.Sub(read),
			d.link.memory())
		if len(doubted) == 0 || diverged || time.Since(read) > attemptTime {
			break
		}
	}
	return doubted
}

// uncompared returns those of some topics with a partition for which the source has not responded
// within age. After a divergence of any partition, it returns all of them.
func uncompared(
	copies []copyState, among func(string) bool, age time.Duration, m *memory,
) (_ map[string]bool, diverged bool) {
	found := map[string]bool{}
	diverged = slices.ContainsFunc(copies, m.hasDiverged)
	for _, c := range copies {
		if among(c.topic) &&
			(diverged || c.state == nil || c.Silence > age && c.Problem != errGap.Error()) {
			found[c.topic] = true
		}
	}
	return found, diverged
}
