package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/protocol"
)

// A localTopic is a topic of the mirror, and what the source says about it.
type localTopic struct {
	name, id string
	listed   bool   // the source has it
	gone     bool   // every broker of the source has deleted or replaced it
	newName  string // under which the source has undeleted it, if that is another one
}

// A removal is the decision about the topics that the source has deleted.
type removal struct {
	deleted  map[string]deletion // see memory
	replaced []string            // the ids of the topics to remove while their files are kept
	expired  []string            // the ids of the topics to remove with their files
	renamed  []localTopic        // the topics that get their new names
}

// collisionKey is equal for two names that a cluster cannot have both.
func collisionKey(name string) string { return strings.ReplaceAll(name, ".", "_") }

// settleTime is how long a deletion must be known before its topic is replaced. A source that was
// put back has shown its divergences by then.
const settleTime = 2 * time.Second

// doubtTime is how long after a deletion a divergence still casts doubt on it.
const doubtTime = 2 * time.Minute

const doubtfulText = "the source has deleted it, or may have lost it in a restore, so it stays here"

// witnessTime is how old the last sample with a topic may be when a pass finds its deletion.
const witnessTime = 15 * time.Second

// groupsOfKept continues the text about a deleted topic that outlasts a promotion.
const groupsOfKept = ". Its groups may have lost their offsets, so each " + maySkip

// A newSourceError means that the source answers, but lacks what shows that it is still the same.
type newSourceError struct{ error }

// A deletionContext is what a decision about deleted topics depends on.
type deletionContext struct {
	known    map[string]deletion  // see memory
	wanted   map[string]bool      // the collision keys of the source's topics
	point    offsets              // the ends of the consistent point
	agreed   offsets              // the ends of a recent sample without a later outage
	outage   time.Time            // see director
	diverged bool                 // the source may have lost the topics, and not deleted them
	shrunk   bool                 // it has had fewer records or partitions than the mirror
	listed   map[string]time.Time // see director
	paused   bool                 // see memory
	now      time.Time
	expiry   time.Time // a deletion expires if it is not after this time
}

// plan decides what to keep.
func (c deletionContext) plan(topics []localTopic) (removal, error) {
	r := removal{deleted: map[string]deletion{}}
	for id, d := range c.known {
		if d.Replaced && (d.Lost || d.Time.After(c.expiry)) {
			r.deleted[id] = d
		}
	}
	gone := 0
	for _, t := range topics {
		d, kept := c.known[t.id]
		// It has returned under another name, or perhaps in a restore and with fewer records.
		if kept && d.Replaced && (d.Name != t.name || d.Lost || c.outage.After(d.Time)) {
			kept = false
			if t.listed {
				continue
			}
		}
		if !kept {
			d = deletion{
				Name: t.name, Time: c.now, Witnessed: c.agreed[t.id] != nil,
				Doubtful: d.Lost || c.shrunk || c.outage.After(c.listed[t.id]),
			}
		}
		d.Witnessed = d.Witnessed && !c.outage.After(d.Time) // The source answers again.
		// An outage may have undone an undelete under another name.
		d.Doubtful = d.Doubtful ||
			c.outage.After(c.listed[t.id]) && d.NewName != "" && t.newName == ""
		d.NewName = t.newName
		d.Succeeded = t.gone && c.wanted[collisionKey(t.name)]
		if d.Uncompared && !c.paused { // The comparisons begin only now.
			d.Time = c.now
		}
		d.Uncompared = c.paused && (d.Uncompared || c.now.Sub(d.Time) < doubtTime)
		d.Doubtful = d.Doubtful || c.diverged && c.now.Sub(d.Time) < doubtTime
		if t.gone && t.newName == "" {
			gone++
		}
		delete(r.deleted, t.id)
		removable := t.gone && !c.diverged && !d.Uncompared &&
			c.now.Sub(d.Time).Abs() >= settleTime
		switch {
		case t.listed, !t.gone && !kept:
		case t.gone && cluster.IsInternal(t.name):
			return r, newSourceError{fmt.Errorf("its %s is not the one that was copied, so it "+
				"has been set up anew; the mirror keeps all topics", t.name)}
		case t.newName != "":
			if removable {
				r.renamed = append(r.renamed, t)
			}
			d.Replaced = false
			r.deleted[t.id] = d
		case removable && !d.Doubtful && !d.Time.After(c.expiry) && c.point[t.id] == nil:
			r.expired = append(r.expired, t.id)
		case removable && c.wanted[collisionKey(t.name)]:
			r.replaced = append(r.replaced, t.id)
			r.deleted[t.id] = deletion{
				Name: d.Name, Time: c.now, Replaced: true, Lost: d.Doubtful,
			}
		default:
			d.Replaced = false
			r.deleted[t.id] = d
		}
	}
	if gone > 0 && gone == len(topics) {
		return r, newSourceError{errors.New("it has none of the copied topics, so it may have " +
			"been set up anew; the mirror keeps them")}
	}
	r.renamed = possibleRenames(topics, r.renamed)
	return r, nil
}

// findDeleted returns the mirror's topics. It asks every broker about those that are not listed.
func (c *settingsCopy) findDeleted() (topics []localTopic, _ error) {
	var names []string
	im := c.link.node.Image()
	newNames := c.newNames()
	for t := range im.Topics() {
		if t.Name == cluster.MirrorSamples {
			continue
		}
		listed := c.layout.topics[t.Name].id == t.ID
		topics = append(topics, localTopic{
			name: t.Name, id: keyOf(t.ID, 0).Topic, listed: listed, newName: newNames[t.Name],
		})
		if !listed {
			names = append(names, t.Name)
		}
	}
	for _, address := range c.layout.addresses() {
		if len(names) == 0 {
			break
		}
		found, err := c.lookUp(address, names)
		if err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(names, func(name string) bool {
			t, listed := found[name]
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				c.found.problems.add(name, -1, "the login may no longer describe it; it is kept, "+
					"without the records that the source has got since")
				c.found.unread[keyOf(im.Topic(name).ID, 0).Topic] = true
			}
			return !listed || t.ErrorCode != kerr.UnknownTopicOrPartition.Code &&
				(t.ErrorCode != 0 || t.TopicID == im.Topic(name).ID)
		})
	}
	slices.Sort(names)
	for i := range topics {
		_, topics[i].gone = slices.BinarySearch(names, topics[i].name)
	}
	return topics, nil
}

// expiry returns the time up to which a grace period that has begun then is over.
func (d *director) expiry() time.Time {
	now := time.Now()
	return d.graceClock.expiry(now, now.Sub(d.began), d.link.grace())
}

// followDeletions remembers the topics that the source has deleted, and removes those that are due.
func (c *settingsCopy) followDeletions(l *ledger) error {
	topics, err := c.findDeleted()
	if err != nil {
		return err
	}
	if err := c.stopRetention(topics); err != nil {
		return err
	}
	anchored, outage := c.confirm(c.goneAmong(topics))
	if anchored == nil { // An outage casts doubt on a deletion only if the source answers again.
		if _, err := c.link.source.describe(c.ctx); err != nil {
			return err
		}
	}
	wanted := map[string]bool{}
	for name := range c.layout.topics {
		wanted[collisionKey(name)] = true
	}
	change := cluster.MirrorChange{Next: c.link.node.Image().Mirror()}
	next := *c.link.memoryOf(change.Next)
	circumstances := deletionContext{
		known: next.Deleted, wanted: wanted, diverged: next.diverges(), now: time.Now().UTC(),
		expiry: c.expiry, paused: next.Paused, outage: outage,
	}
	if s := l.Sample; s != nil && s.Time.After(outage) && time.Since(s.Time) < witnessTime {
		circumstances.agreed = s.Ends
	}
	circumstances.listed = c.listed
	circumstances.shrunk = c.previous.shrunk ||
		l.Sample != nil && c.shrank.After(l.Sample.Time)
	if l.Cut != nil {
		circumstances.point = l.Cut.Ends
	}
	r, err := circumstances.plan(topics)
	if err != nil {
		return err
	}
	c.renames = r.renamed
	c.noteListed(anchored)
	if hasOnlyDeleted(topics, r.deleted) {
		c.found.problems.add("", -1, "the source has deleted all its topics; if that is a "+
			`mistake, "oncelog mirror promote --force" serves the copies that are kept`)
	}
	change.Delete = parseIDs(slices.Concat(r.replaced, r.expired))
	renamed := next.renamesAfter(l.offsetsCopiedUntil())
	for _, t := range topics {
		_, wasDeleted := next.Deleted[t.id]
		if _, isDeleted := r.deleted[t.id]; wasDeleted && !isDeleted && t.listed {
			renamed[t.name] = circumstances.now
		}
	}
	if change.Delete == nil && maps.Equal(next.Deleted, r.deleted) &&
		maps.Equal(renamed, next.Renamed) {
		return nil
	}
	if r.expired != nil {
		c.link.collect(c.ctx, call{Poll: &poll{Hold: true, Expired: r.expired}}, pollTimeout)
	}
	for _, id := range r.replaced {
		if d := r.deleted[id]; d.Lost && !slices.Contains(next.Strays, d.Name) {
			next.Strays = append(slices.Clip(next.Strays), d.Name)
		}
	}
	next.Deleted = r.deleted
	next.Renamed = renamed
	change.Next.Plan = next.encode()
	_, err = c.link.change(c.ctx, change)
	return err
}

// goneAmong returns those of the mirror's topics that the source lacks under their names.
func (c *settingsCopy) goneAmong(topics []localTopic) (gone []*cluster.Topic) {
	im := c.link.node.Image()
	for _, local := range topics {
		if t := im.Topic(local.name); t != nil && local.gone {
			gone = append(gone, t)
		}
	}
	return gone
}

// noteListed updates director.listed.
func (c *settingsCopy) noteListed(anchored listing) {
	im := c.link.node.Image()
	maps.DeleteFunc(c.listed, func(id string, _ time.Time) bool {
		return im.TopicByID(parseIDs([]string{id})[0]) == nil
	})
	for _, id := range anchored {
		c.listed[protocol.UUID(id).String()] = c.found.time
	}
}

// stopRetention makes the topics that are gone keep all records. It precedes the record of their
// deletion, because the rest of the pass may fail.
func (c *settingsCopy) stopRetention(topics []localTopic) error {
	im := c.link.node.Image()
	change := cluster.MirrorChange{Next: im.Mirror()}
	next := *c.link.memoryOf(change.Next)
	next.Postponed = maps.Collect(maps.All(next.Postponed))
	for _, local := range topics {
		t := im.Topic(local.name)
		if !local.gone || t == nil || t.Internal {
			continue
		}
		limits := c.limitChangeOf(t)
		if plan := limits.keepAll(); !maps.Equal(plan.settings, limits.own) {
			next.Postponed[local.id] = plan.postponed
			change.Topics = append(change.Topics,
				cluster.MirroredTopic{Name: t.Name, ID: t.ID, Configs: plan.settings})
		}
	}
	if change.Topics == nil {
		return nil
	}
	change.Next.Plan = next.encode()
	_, err := c.link.change(c.ctx, change)
	return err
}

// hasOnlyDeleted reports whether the mirror keeps deleted topics, and has no others of clients.
func hasOnlyDeleted(topics []localTopic, deleted map[string]deletion) (keeps bool) {
	for _, t := range topics {
		d, isDeleted := deleted[t.id]
		if d.Replaced || t.newName != "" || !t.gone && !isDeleted && !cluster.IsInternal(t.name) {
			return false
		}
		keeps = keeps || isDeleted
	}
	return keeps
}

func parseIDs(texts []string) (ids [][16]byte) {
	for _, text := range texts {
		id, _ := protocol.ParseUUID(text) // A zero id names no topic.
		ids = append(ids, id)
	}
	return ids
}

// deletions describes the deleted topics, each with the text for its kind. An empty text leaves
// that kind out.
func (m *memory) deletions(text func(id string, d deletion) string) (list notes) {
	for _, id := range slices.SortedFunc(maps.Keys(m.Deleted), func(a, b string) int {
		return cmp.Or(cmp.Compare(m.Deleted[a].Name, m.Deleted[b].Name), cmp.Compare(a, b))
	}) {
		d := m.Deleted[id]
		switch text := text(id, d); {
		case text == "":
		case d.NewName != "":
			list.addDetailed(d.Name, text, "Its name on the source is "+d.NewName)
		default:
			list.add(d.Name, -1, text)
		}
	}
	for _, name := range m.Strays { // Its id may have another entry by now.
		list.add(name, -1, lostText)
	}
	return list
}

// countSucceeded returns the number of kept topics whose names the source has given to new ones.
func (m *memory) countSucceeded() (n int) {
	for _, d := range m.Deleted {
		if d.Succeeded && !d.Replaced {
			n++
		}
	}
	return n
}

const lostText = "the source has another topic of this name, and may have lost this one in a " +
	"restore; any records stay in -stray directories until you remove them"

// replacedText describes a topic whose name another has got. files says where those are otherwise.
func replacedText(d deletion, files string) string {
	if d.Lost {
		return lostText
	}
	return "the source has replaced it with a new topic; " + files
}

// asideText says where the files of a removed topic are.
func asideText(until time.Time) string {
	return "its files stay in .truncated in the log directories until " + minuteOf(until)
}

func minuteOf(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
