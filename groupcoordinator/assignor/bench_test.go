package assignor

import (
	"fmt"
	"testing"
)

// Each benchmark assigns 10,000 partitions or tasks to 1,000 members, of which 100 are new.
func BenchmarkAssignors(b *testing.B) {
	for _, c := range []struct {
		name   string
		assign func(Group) []Target
	}{{"range", Range}, {"uniform", Uniform}, {"simple", simple}} {
		for _, equal := range []bool{true, false} {
			b.Run(fmt.Sprint(c.name, "/equal=", equal), func(b *testing.B) {
				g := largeGroup(c.assign, equal)
				for b.Loop() {
					c.assign(g)
				}
			})
		}
	}
	b.Run("sticky", func(b *testing.B) {
		topology := []Subtopology{{"0", 5000, false}, {"1", 5000, true}}
		members := make([]TaskMember, 1000)
		for i := range members {
			members[i] = TaskMember{ID: fmt.Sprint(i), ProcessID: fmt.Sprint(i / 4)}
		}
		for i, a := range Sticky(members[:900], topology, 1) {
			members[i].Active = a.Active
			members[i].Standby = a.Standby
		}
		for b.Loop() {
			Sticky(members, topology, 1)
		}
	})
}

// largeGroup has ten topics. Unless subscriptions are equal, each member has five of them.
func largeGroup(assign func(Group) []Target, equal bool) Group {
	g := Group{Topics: map[TopicID]Topic{}, Assignable: Assignment{}, Homogeneous: equal}
	members := make([]Member, 1000)
	for t := range 10 {
		id := TopicID{byte(t)}
		g.Topics[id] = Topic{id, fmt.Sprint(t), 1000}
		g.Assignable[id] = count(1000)
		g.Names = append(g.Names, fmt.Sprint(t))
		for i := range members {
			members[i].ID = fmt.Sprint("member-", 1000+i)
			if equal || (i+t)%10 < 5 {
				members[i].Topics = append(members[i].Topics, id)
			}
		}
	}
	g.Members = members[:900]
	for i, a := range assign(g) {
		members[i].Target = a
	}
	g.Members = members
	return g
}
