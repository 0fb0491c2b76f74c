package mirror

import (
	"errors"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
)

// A topic that the source has undeleted under another name counts as deleted at first. Its copy
// gets the new name together with a denial for all readers, because that name may have other
// readers, and the copy records that the source has lost or deleted. A later pass lifts the denial
// as it would grant any new right: once the copy has been compared and trimmed.

// errRenamed ends a pass that has renamed topics. Their settings need another pass.
var errRenamed = errors.New("the source has renamed a topic")

// newNames returns the source's names of the topics that have others here, by those.
func (c *settingsCopy) newNames() map[string]string {
	names := map[string]string{}
	im := c.link.node.Image()
	for name, from := range c.layout.topics {
		if t := im.TopicByID(from.id); t != nil && t.Name != name {
			names[t.Name] = name
		}
	}
	return names
}

// possibleRenames returns those of the due topics whose new name is free, or is freed by another of
// them.
func possibleRenames(all, due []localTopic) []localTopic {
	for {
		held := map[string]bool{}
		for _, t := range all {
			if !slices.Contains(due, t) {
				held[collisionKey(t.name)] = true
			}
		}
		possible := slices.DeleteFunc(slices.Clone(due),
			func(t localTopic) bool { return held[collisionKey(t.newName)] })
		if len(possible) == len(due) {
			return possible
		}
		due = possible
	}
}

// rename gives the topics that are due their new names, and reports whether any has changed.
func (c *settingsCopy) rename() bool {
	if len(c.renames) == 0 || c.isUnguarded() {
		return false
	}
	change := cluster.MirrorChange{Next: c.link.node.Image().Mirror()}
	next := *c.link.memoryOf(change.Next)
	next.Deleted = maps.Clone(next.Deleted)
	next.Renamed = maps.Collect(maps.All(next.Renamed))
	for _, t := range c.renames {
		next.Renamed[t.name] = time.Now().UTC()
		next.Renamed[t.newName] = time.Now().UTC()
		change.Renames = append(change.Renames,
			cluster.MirrorRename{ID: parseIDs([]string{t.id})[0], Name: t.newName})
		delete(next.Deleted, t.id)
	}
	if c.found.guarded {
		change.Next.Access = next.suspend(change.Next.Access, change.Renames)
	}
	change.Next.Plan = next.encode()
	c.found.rereadsStarts = true
	_, err := c.link.change(c.ctx, change)
	renamed := false
	im := c.link.node.Image()
	for i, t := range c.renames {
		if now := im.Topic(t.newName); now != nil && now.ID == change.Renames[i].ID {
			c.link.log.Info("the source has renamed a topic", "topic", t.name, "name", t.newName)
			renamed = true
			continue
		}
		reason := "the controller runs an earlier release"
		if err != nil {
			reason = err.Error()
		}
		c.found.problems.add(t.name, -1, "it cannot be renamed to "+t.newName+": "+reason)
	}
	return renamed
}

// suspend returns the encoded ACLs and quotas with a denial for each new name. m is not shared yet.
func (m *memory) suspend(copied []byte, renames []cluster.MirrorRename) []byte {
	a, _ := cluster.DecodeAccess(copied) // The controller has checked it.
	for _, r := range renames {
		if denied := denial(suspension, r.Name); !slices.Contains(a.ACLs, denied) {
			a.ACLs = append(a.ACLs, denied)
			m.Suspended = append(slices.Clip(m.Suspended), r.Name)
		}
	}
	a.ACLs = sortedACLs(a.ACLs)
	return a.Encode()
}

const renamedText = "the source has another name for it now; the copy has its earlier one, and " +
	"none of the records since"

// renamesAfter returns those of Renamed that are not before a time.
func (m *memory) renamesAfter(copied time.Time) map[string]time.Time {
	later := maps.Collect(maps.All(m.Renamed))
	maps.DeleteFunc(later, func(_ string, t time.Time) bool { return copied.After(t) })
	return later
}

// lateRenames names the topics whose offsets may be under other names than the topics, or were not
// reported while the topics were deleted. The mirror has all offsets up to the time copied.
func (m *memory) lateRenames(copied time.Time) (list notes) {
	names := slices.Collect(maps.Keys(m.renamesAfter(copied)))
	for _, d := range m.Deleted {
		if d.NewName != "" {
			names = append(names, d.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		list.add(name, -1, "an undelete has given or freed this name at the end, so a group "+
			"may have no offset, or that of another topic")
	}
	return list
}
