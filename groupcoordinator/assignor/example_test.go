package assignor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The examples show what Kafka 4.4 assigns.

// play assigns after each event and prints the targets. An event is "ID:TOPICS" for a join,
// "ID/INSTANCE:TOPICS" for that of a static member, or "-ID" for a leave. Topics a and b have three
// partitions, and c has four.
func play(assign func(Group) []Target, events ...string) {
	g := Group{Topics: map[TopicID]Topic{}, Assignable: Assignment{}}
	for name, n := range map[byte]int{'a': 3, 'b': 3, 'c': 4} {
		id := TopicID{15: name}
		g.Topics[id] = Topic{id, string(name), int32(n)}
		g.Assignable[id] = count(n)
	}
	for _, event := range events {
		if id, topics, joins := strings.Cut(event, ":"); joins {
			m := Member{ID: id}
			if id, instance, static := strings.Cut(id, "/"); static {
				m.ID = id
				m.InstanceID = &instance
			}
			for _, name := range []byte(topics) {
				m.Topics = append(m.Topics, TopicID{15: name})
			}
			g.Members = append(g.Members, m)
		}
		g.Members = slices.DeleteFunc(g.Members, func(m Member) bool { return "-"+m.ID == event })
		g.Homogeneous = !slices.ContainsFunc(g.Members,
			func(m Member) bool { return !slices.Equal(m.Topics, g.Members[0].Topics) })
		var words []string
		for i, target := range assign(g) {
			g.Members[i].Target = target
			words = append(words, g.Members[i].ID)
			a := target.Assignment
			for _, id := range slices.SortedFunc(maps.Keys(a), compareIDs) {
				words = append(words, fmt.Sprintf("%c%v", id[15], a[id]))
			}
		}
		fmt.Println(strings.Join(words, " "))
	}
}

func ExampleRange() {
	play(Range, "m1:ac", "m2:ac", "m3/i:ac")
	// Output:
	// m1 a[0 1 2] c[0 1 2 3]
	// m1 a[0 1] c[0 1] m2 a[2] c[2 3]
	// m1 a[1] c[2] m2 a[2] c[3] m3 a[0] c[0 1]
}

func ExampleUniform() {
	play(Uniform, "m1:c", "m2:c", "m3:c", "-m1")
	// Output:
	// m1 c[0 1 2 3]
	// m1 c[0 1] m2 c[2 3]
	// m1 c[0 1] m2 c[2] m3 c[3]
	// m2 c[0 2] m3 c[1 3]
}

func ExampleUniform_differingSubscriptions() {
	play(Uniform, "m1:a", "m2:abc", "m3:a")
	// Output:
	// m1 a[0 1 2]
	// m1 a[0 1 2] m2 b[0 1 2] c[0 1 2 3]
	// m1 a[0 1] m2 b[0 1 2] c[0 1 2 3] m3 a[2]
}

// Members b1 and b2 share a process.
func ExampleSticky() {
	topology := []Subtopology{{"0", 4, false}, {"1", 4, true}}
	var members []TaskMember
	for _, id := range []string{"a1", "b1", "b2"} {
		members = append(members, TaskMember{ID: id, ProcessID: id[:1]})
		targets := Sticky(members, topology, 1)
		for i, a := range targets {
			members[i].Active = a.Active
			members[i].Standby = a.Standby
		}
		fmt.Println(strings.ReplaceAll(fmt.Sprint(targets), "map", ""))
	}
	// Output:
	// [{[0:[0 1 2 3] 1:[0 1 2 3]] []}]
	// [{[0:[0 1] 1:[0 1]] [1:[2 3]]} {[0:[2 3] 1:[2 3]] [1:[0 1]]}]
	// [{[0:[0 1] 1:[0]] [1:[1 2 3]]} {[0:[2 3] 1:[2]] [1:[0]]} {[1:[1 3]] []}]
}
