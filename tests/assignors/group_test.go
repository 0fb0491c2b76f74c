package assignors

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"

	"oncelog/groupcoordinator/assignor"
)

// A group is a random consumer group, with the coordinator's state for it.
type group struct {
	rand     *rand.Rand
	id       string
	assignor string
	mixed    bool      // members choose their own topics
	common   []*topic  // else these
	width    int       // the most partitions of a new topic
	topics   []*topic  // by index in their name
	members  []*member // by ID
	arrivals int
	peak     int
	sender   assignor.Sender
	watchers []watcher
}

// A watcher repeats the events of a group on a coordinator.
type watcher interface {
	setTopic(*topic)
	heartbeat(*member)
	leave(m *member, epoch int32)
}

type topic struct {
	Name       string
	ID         assignor.TopicID
	Partitions int32 // 0 while it does not exist
}

type member struct {
	assignor.Member
	rack   *string
	topics []*topic
}

func (m *member) names() (names []string) {
	for _, t := range m.topics {
		names = append(names, t.Name)
	}
	return names
}

// newGroup returns an empty group. Most groups stay small; some get many topics, partitions or
// members, so that Kafka's hash tables grow.
func newGroup(seed int, watchers ...watcher) *group {
	r := rand.New(rand.NewPCG(uint64(seed), 848))
	g := &group{rand: r, id: fmt.Sprint("g", seed), assignor: "uniform", mixed: seed%2 == 1,
		width: 1 + r.IntN(16), watchers: watchers}
	if seed%10 >= 8 {
		g.assignor = "range"
	}
	if r.IntN(8) == 0 {
		g.width = 100
	}
	topics := 1 + r.IntN(5)
	if r.IntN(25) == 0 {
		topics = 10 + r.IntN(20)
	}
	for i := range topics {
		g.topics = append(g.topics, &topic{Name: fmt.Sprintf("%s-t%d", g.id, i)})
		if r.IntN(12) > 0 {
			g.resize(g.topics[i])
		}
	}
	g.common = g.someTopics()
	return g
}

func (g *group) uuid() (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], g.rand.Uint64())
	binary.BigEndian.PutUint64(id[8:], g.rand.Uint64())
	return id
}

// name returns a UUID as clients make them, or rarely a name whose order in UTF-16 is not that in
// UTF-8.
func (g *group) name() string {
	id := g.uuid()
	prefixes := []string{"é", "\uff21", "\U0001f600"}
	if i := g.rand.IntN(30); i < len(prefixes) {
		return prefixes[i] + base64.RawURLEncoding.EncodeToString(id[:8])
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

func (g *group) someTopics() []*topic {
	var some []*topic
	for _, i := range g.rand.Perm(len(g.topics)) {
		if len(some) == 0 || g.rand.IntN(3) > 0 {
			some = append(some, g.topics[i])
		}
	}
	return some
}

func (g *group) subscription() []*topic {
	if g.mixed {
		return g.someTopics()
	}
	return g.common
}

func (g *group) tell(f func(watcher)) {
	for _, w := range g.watchers {
		f(w)
	}
}

// resize creates, grows or deletes a topic.
func (g *group) resize(t *topic) {
	switch {
	case t.Partitions == 0:
		t.ID = g.uuid()
		t.Partitions = 1 + g.rand.Int32N(int32(g.width))
	case g.rand.IntN(4) == 0:
		t.Partitions = 0
	default:
		t.Partitions += 1 + g.rand.Int32N(4)
	}
	g.tell(func(w watcher) { w.setTopic(t) })
}

// join adds a member. A static one may take over a target.
func (g *group) join(instance *string, target assignor.Target) {
	g.arrivals++
	m := &member{topics: g.subscription(), Member: assignor.Member{
		ID: g.name(), InstanceID: instance, Target: target, Arrival: g.arrivals}}
	if rack := g.rand.IntN(4); rack < 3 {
		m.rack = new(fmt.Sprint("rack", rack))
	}
	g.members = append(g.members, m)
	slices.SortFunc(g.members, func(a, b *member) int { return cmp.Compare(a.ID, b.ID) })
	g.heartbeat(m, true)
}

func (g *group) heartbeat(m *member, joins bool) {
	g.sender = assignor.Sender{ID: m.ID, Joins: joins, Names: m.names()}
	g.tell(func(w watcher) { w.heartbeat(m) })
}

func (g *group) leave(m *member, epoch int32) {
	g.members = slices.DeleteFunc(g.members, func(other *member) bool { return other == m })
	g.tell(func(w watcher) { w.leave(m, epoch) })
}

// change makes a random change. It reports whether a heartbeat followed, which assigns.
func (g *group) change(growing bool) bool {
	g.peak = max(g.peak, len(g.members))
	op := g.rand.IntN(20)
	if op < 8 || growing || len(g.members) == 0 {
		var instance *string
		if g.rand.IntN(4) == 0 {
			instance = new(g.name())
		}
		g.join(instance, assignor.Target{})
		return true
	}
	m := g.members[g.rand.IntN(len(g.members))]
	switch {
	case op < 12:
		g.leave(m, -1)
		if len(g.members) == 0 || g.rand.IntN(3) == 0 {
			return false
		}
		m = g.members[0]
	case op < 15 && m.InstanceID != nil:
		g.leave(m, -2)
		g.join(m.InstanceID, m.Target)
		return true
	case op < 16 && (g.mixed || g.rand.IntN(4) == 0):
		m.topics = g.someTopics()
	default:
		g.resize(g.topics[g.rand.IntN(len(g.topics))])
	}
	g.heartbeat(m, false)
	return true
}

// history yields the assignor's input whenever the coordinator assigns. The loop's body calls
// adopt.
func (g *group) history() iter.Seq2[int, assignor.Group] {
	return func(yield func(int, assignor.Group) bool) {
		growth := g.rand.IntN(4)
		if g.rand.IntN(50) == 0 {
			growth = g.rand.IntN(60)
		}
		for step := range growth + 10 {
			if g.change(step < growth) && !yield(step, g.input()) {
				return
			}
		}
	}
}

func (g *group) input() assignor.Group {
	in := assignor.Group{Topics: map[assignor.TopicID]assignor.Topic{}, Homogeneous: true,
		Sender: g.sender, Peak: g.peak}
	for _, t := range g.topics {
		if t.Partitions > 0 {
			in.Topics[t.ID] = assignor.Topic{ID: t.ID, Name: t.Name, Partitions: t.Partitions}
		}
	}
	for _, m := range g.members {
		m.Topics = m.Topics[:0]
		for _, t := range m.topics {
			if t.Partitions > 0 {
				m.Topics = append(m.Topics, t.ID)
			}
			in.Homogeneous = in.Homogeneous && slices.Contains(g.members[0].topics, t)
		}
		in.Homogeneous = in.Homogeneous && len(m.topics) == len(g.members[0].topics)
		in.Members = append(in.Members, m.Member)
		in.Names = append(in.Names, m.names()...)
	}
	slices.Sort(in.Names)
	in.Names = slices.Compact(in.Names)
	return in
}

func (g *group) assign(in assignor.Group) []assignor.Target {
	if g.assignor == "range" {
		return assignor.Range(in)
	}
	return assignor.Uniform(in)
}

func (g *group) adopt(targets []assignor.Target) {
	for i, m := range g.members {
		m.Target = targets[i]
	}
}

// owners returns for all partitions of all topics the index of their member plus one, or zero.
func (g *group) owners(targets []assignor.Target) []byte {
	var owners []byte
	for _, t := range g.topics {
		start := len(owners)
		owners = append(owners, make([]byte, t.Partitions)...)
		for i, target := range targets {
			for _, p := range target.Assignment[t.ID] {
				owners[start+int(p)] = byte(i + 1)
			}
		}
	}
	return owners
}
