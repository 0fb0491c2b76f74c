package mirror

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/security"
)

// Records are copied although a pass over the settings fails. The mirror must not go on with a
// right that the source has revoked, or remove records that the source has begun to keep. So after
// such a pass, the director reads only the ACLs and the limits. If it cannot read those either,
// while records are still copied, it assumes the worst. Without a director, the fetchers pause.

const (
	// maxExposure is how long records may be copied while the ACLs or the limits are unknown. The
	// brokers of a source that dies do not fall silent at the same moment.
	maxExposure = 10 * time.Second
	// maxExposureStep is the most that one pass counts, so that an outage is not taken for copying.
	maxExposureStep = 4 * time.Second
	// directorTimeout is how long a node copies without a poll of the director.
	directorTimeout = time.Minute
)

var errUndirected = errors.New("no node directs the mirror, so the source's ACLs and settings " +
	"are unknown")

// An exposure measures how long records were copied while the source's rules could not be read. Its
// methods are pure.
type exposure struct {
	heard time.Time // as of the last pass that could not read them; zero after one that could
	total time.Duration
}

// add notes a pass that could not read the rules, and reports whether the limit is exceeded. heard
// is when the source has last responded for any partition.
func (e *exposure) add(heard time.Time) (exceeded bool) {
	if !e.heard.IsZero() && heard.After(e.heard) {
		e.total += min(heard.Sub(e.heard), maxExposureStep)
	}
	e.heard = latestOf(e.heard, heard)
	return e.total > maxExposure
}

// guard follows a pass that has failed. It reports no error, because the next pass repeats it.
func (d *director) guard(c *settingsCopy) {
	began := time.Now()
	acls, knowsACLs := c.readOnlyACLs()
	limits, knowsLimits := c.readOnlyLimits()
	exceeded := false
	if knowsACLs && knowsLimits {
		d.exposure = exposure{}
	} else {
		exceeded = d.exposure.add(d.heard)
	}
	old := d.link.node.Image().Mirror()
	change := cluster.MirrorChange{Next: old}
	next := *d.link.memoryOf(old)
	if knowsACLs || exceeded {
		blind := c.found.blind || !knowsACLs
		change.Next.Access = c.withoutRevoked(old.Access, acls, blind)
		next.noteSuspensions(old.Access, change.Next.Access, acls, blind)
		next.Paused = blind && d.link.isBypassed(change.Next.Access)
	}
	if knowsLimits || exceeded {
		change.Topics = c.guardLimits(limits, knowsLimits)
		next.Postponed = c.postponed
	}
	change.Next.Plan = next.encode()
	var err error
	if change.Topics != nil || !bytes.Equal(old.Access, change.Next.Access) ||
		!bytes.Equal(d.link.memoryOf(old).encode(), change.Next.Plan) {
		_, err = d.changeRules(c.ctx, old, change)
	}
	if err == nil && (knowsACLs || exceeded) {
		d.rulesRead = began
	}
}

// changeRules applies a change that may concern the ACLs.
func (d *director) changeRules(
	ctx context.Context, old cluster.Mirror, change cluster.MirrorChange,
) (refused map[string]string, err error) {
	d.link.logRemovedACLs(old.Access, change.Next.Access)
	refused, err = d.link.change(ctx, change)
	d.unapplied = err != nil
	return refused, err
}

// readOnlyACLs returns the source's ACLs. They also count as known if the login may not read them.
func (c *settingsCopy) readOnlyACLs() (acls []security.ACL, known bool) {
	read, err := cluster.DecodeAccess(c.link.node.Image().Mirror().Access)
	if err != nil || c.layout == nil {
		return nil, false
	}
	copied := read
	err = c.readACLs(&read)
	if err != nil || c.sharesTopics() {
		return read.ACLs, err == nil
	}
	// A source that has returned empty must not erase the rights. But it may also have revoked one
	// and deleted its last topic, so nobody reads while they differ.
	encoded := copied.Encode()
	c.found.blind = c.found.blind ||
		!bytes.Equal(encoded, c.withoutRevoked(encoded, read.ACLs, false))
	return copied.ACLs, true
}

// sharesTopics reports whether the source still has a topic of clients that the mirror copies.
func (c *settingsCopy) sharesTopics() bool {
	im := c.link.node.Image()
	for name, from := range c.layout.topics {
		if !cluster.IsInternal(name) && im.TopicByID(from.id) != nil {
			return true
		}
	}
	return false
}

// withoutRevoked returns the encoded ACLs and quotas that allow no more than the source's ACLs.
func (c *settingsCopy) withoutRevoked(copied []byte, source []security.ACL, blind bool) []byte {
	a, _ := cluster.DecodeAccess(copied) // The controller has checked it.
	next := aclChange{
		copied: a.ACLs, source: source, doubted: true, blind: blind,
		opensEmpty: c.link.opensEmpty(),
	}.next()
	if maps.Equal(setOf(next), setOf(a.ACLs)) {
		return copied
	}
	a.ACLs = next
	if a.Empty() {
		return nil
	}
	return a.Encode()
}

// readOnlyLimits returns the source's settings of the copied topics by name. They are nil for a
// topic whose settings the login may not read.
func (c *settingsCopy) readOnlyLimits() (limits map[string]map[string]string, known bool) {
	if c.layout == nil {
		return nil, false
	}
	im := c.link.node.Image()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(c.layout.topics)),
		func(name string) bool { return im.TopicByID(c.layout.topics[name].id) == nil })
	if c.defaults == nil {
		brokers, _ := c.describeBrokers()
		c.defaults = c.link.memory().Defaults.with(brokers)
		c.inferDefaults(brokers)
	}
	limits = map[string]map[string]string{}
	err := c.describeConfigs(kmsg.ConfigResourceTypeTopic, names,
		func(r *kmsg.DescribeConfigsResponseResource) {
			switch r.ErrorCode {
			case 0:
				limits[r.ResourceName] = c.topicConfigs(r)
			case kerr.TopicAuthorizationFailed.Code:
				limits[r.ResourceName] = nil
			}
		})
	return limits, err == nil
}

// guardLimits returns the changes of the topics that must keep all records, and sets c.postponed.
func (c *settingsCopy) guardLimits(
	limits map[string]map[string]string, known bool,
) (changes []cluster.MirroredTopic) {
	remembered := c.link.memory()
	c.postponed = map[string]*postponement{}
	maps.Copy(c.postponed, remembered.Postponed)
	for t := range c.link.node.Image().Topics() {
		source, described := limits[t.Name]
		listed := c.layout == nil || c.layout.topics[t.Name].id == t.ID
		if t.Internal || t.Name == cluster.MirrorSamples || known && listed && !described {
			continue
		}
		change := c.limitChangeOf(t)
		plan := change.keepAll()
		if source != nil && listed {
			plan = change.guard(source)
		}
		c.note(t, plan)
		if !maps.Equal(plan.settings, change.own) {
			changes = append(changes,
				cluster.MirroredTopic{Name: t.Name, ID: t.ID, Configs: plan.settings})
		}
	}
	return changes
}

// checkDirected returns an error if no director has polled this node for too long.
func (c *copier) checkDirected() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.directed) > directorTimeout {
		return errUndirected
	}
	return nil
}
