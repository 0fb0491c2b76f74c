package mirror

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/prose"
)

// A source does not list a group whose coordinator is offline, or that the login may not describe.
// So if it hides __consumer_offsets, an offset goes only once its coordinator has answered. That
// takes two passes, because the topic may have been deleted after the first one has listed it.

// knownOffsets returns the offsets that the mirror has of a source that hides their topic.
func (d *director) knownOffsets() []groupOffset {
	if d.inventory.offsets == nil {
		return d.ledger.Offsets
	}
	return d.inventory.offsets
}

// fetchOffsets reads the offsets of the listed and the known groups.
func (c *settingsCopy) fetchOffsets(listed map[string]string) error {
	located, err := c.locateUnlisted(listed)
	if err != nil {
		return err
	}
	maps.Copy(located.addresses, listed)
	found, err := c.link.source.fetchOffsets(c.ctx, located.addresses, c.needsStable)
	c.found.offsetsRead = time.Now()
	denied := slices.Sorted(slices.Values(slices.Concat(found.denied, located.denied)))
	unanswered := map[string]bool{}
	for _, group := range slices.Concat(denied, located.offline) {
		unanswered[group] = true
	}
	for i, o := range found.offsets {
		if from, listed := c.layout.topics[o.Topic]; listed {
			found.offsets[i].TopicID = from.id.String()
		}
	}
	im := c.link.node.Image()
	known := withPresentNames(c.knownOffsets, im)
	c.found.offsets = withStale(found.offsets, known, func(o groupOffset) bool {
		t := im.Topic(o.Topic)
		if !o.isOf(t) {
			return false
		}
		// The source also leaves out a topic that the login may not describe.
		return unanswered[string(o.Group)] || found.unstable || c.found.unread[keyOf(t.ID, 0).Topic]
	})
	if !c.needsStable { // A cutover lists the topics again.
		c.found.offsets = withMissed(c.found.offsets, offsetsOfTopics(c.knownOffsets, im))
	}
	c.found.unstable = found.unstable
	if denied != nil {
		c.found.problems.add("", -1,
			fmt.Sprintf("the offsets of %s are not copied (%.500s): allow "+
				"the login DESCRIBE on all groups", prose.Count(len(denied), "group"),
				prose.Abridge(denied)))
	}
	leaders := c.layout.topics[cluster.ConsumerOffsets].leaders
	if located.offline != nil || slices.Contains(leaders, -1) {
		c.found.problems.add("", -1, "a group coordinator of the source is offline, so the "+
			"offsets of its groups are not copied")
	}
	return err
}

// isOf reports whether an offset belongs to a topic, and not to an earlier one of that name.
func (o groupOffset) isOf(t *cluster.Topic) bool {
	return t != nil && (o.TopicID == "" || o.TopicID == keyOf(t.ID, 0).Topic)
}

// withStale adds those known offsets to the sorted ones that are missing and unconfirmed.
func withStale(sorted, known []groupOffset, unconfirmed func(groupOffset) bool) []groupOffset {
	all := slices.Clone(sorted)
	for _, o := range known {
		_, has := slices.BinarySearchFunc(sorted, o, compareGroupOffsets)
		if !has && unconfirmed(o) {
			o.Stale = true
			all = append(all, o)
		}
	}
	slices.SortFunc(all, compareGroupOffsets)
	return all
}

// withMissed adds those known offsets to the sorted ones that are missing for the first time.
func withMissed(sorted, known []groupOffset) []groupOffset {
	var first []groupOffset
	for _, o := range known {
		if !o.missed {
			o.missed = true
			first = append(first, o)
		}
	}
	return withStale(sorted, first, func(groupOffset) bool { return true })
}

// staleGroups names the groups whose offsets the source has not confirmed.
func staleGroups(offsets []groupOffset) (list notes) {
	names := groupsOf(slices.DeleteFunc(slices.Clone(offsets),
		func(o groupOffset) bool { return !o.Stale }))
	if names != nil {
		list.add("", -1, fmt.Sprintf("The offsets of %s (%.500s) are earlier ones, which the "+
			"source has not confirmed", prose.Count(len(names), "group"),
			prose.Abridge(names)))
	}
	return list
}

// groupsOf returns the names of the groups of sorted offsets.
func groupsOf(offsets []groupOffset) (names []string) {
	for _, o := range offsets {
		names = append(names, string(o.Group))
	}
	return slices.Compact(names)
}

// locatedGroups are the results of FindCoordinator.
type locatedGroups struct {
	addresses       map[string]string // by group
	denied, offline []string
}

// locateUnlisted asks for the coordinators of the known groups that the source does not list. For a
// cutover, it also asks for every other coordinator, whose groups may be unknown. A source that has
// never had a group then creates __consumer_offsets, but no other request can tell the two apart.
func (c *settingsCopy) locateUnlisted(listed map[string]string) (locatedGroups, error) {
	var names []string
	for _, o := range c.knownOffsets {
		if _, found := listed[string(o.Group)]; !found {
			names = append(names, string(o.Group))
		}
	}
	located, err := c.locate(slices.Compact(names))
	if err != nil || !c.needsStable {
		return located, err
	}
	others, err := c.locate(probeGroups())
	located.offline = append(located.offline, others.offline...)
	return located, err
}

// probeGroups returns names with consecutive hashes, which belong to every partition of
// __consumer_offsets.
func probeGroups() (names []string) {
	for i := range rune(maxDescribed) {
		names = append(names, anyTopic+string([]rune{'A' + i/31, 'A' + i%31}))
	}
	return names
}

func (c *settingsCopy) locate(groups []string) (locatedGroups, error) {
	located := locatedGroups{addresses: map[string]string{}}
	for len(groups) > 0 {
		req := &kmsg.FindCoordinatorRequest{
			CoordinatorKey: groups[0], CoordinatorKeys: groups[:min(len(groups), maxDescribed)],
		}
		resp, err := ask[*kmsg.FindCoordinatorResponse](c.ctx, c.link.source, c.layout.from, req)
		if err != nil {
			return located, err
		}
		if req.Version < 4 {
			req.CoordinatorKeys = groups[:1]
			resp.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{
				{Key: groups[0], NodeID: resp.NodeID, ErrorCode: resp.ErrorCode},
			}
		}
		if len(resp.Coordinators) != len(req.CoordinatorKeys) {
			return located, errors.New("it leaves out the coordinator of a group")
		}
		groups = groups[len(resp.Coordinators):]
		for _, each := range resp.Coordinators {
			switch address := c.layout.brokers[each.NodeID]; {
			case each.ErrorCode == kerr.GroupAuthorizationFailed.Code:
				located.denied = append(located.denied, each.Key)
			case each.ErrorCode != 0, address == "":
				located.offline = append(located.offline, each.Key)
			default:
				located.addresses[each.Key] = address
			}
		}
	}
	return located, nil
}
