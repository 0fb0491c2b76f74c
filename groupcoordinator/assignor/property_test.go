package assignor

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// walk takes random groups through joins, leaves and changes of topics and subscriptions. It calls
// check with each input and result. Targets keep what is gone, as they do in a coordinator.
func walk(t *testing.T, assign func(Group) []Target, check func(Group, []Assignment) error) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		g := Group{Topics: map[TopicID]Topic{}, Homogeneous: seed%2 == 0}
		var ids []TopicID
		for i := range 1 + r.IntN(5) {
			ids = append(ids, TopicID{byte(r.Uint32()), 7: byte(r.Uint32()), 8: byte(i)})
			g.Topics[ids[i]] = Topic{ids[i], fmt.Sprint("t", i), 1 + r.Int32N(1+int32(seed%20))}
		}
		some := func() []TopicID {
			drop := func(TopicID) bool { return r.IntN(3) == 0 }
			return slices.DeleteFunc(slices.Clone(ids), drop)
		}
		common := some()
		for step := range 30 {
			switch op, n := r.IntN(10), len(g.Members); {
			case op < 5 || n == 0:
				g.Members = append(g.Members, Member{ID: fmt.Sprint(100 + step), Topics: some()})
			case op < 7:
				i := r.IntN(n)
				g.Members = slices.Delete(g.Members, i, i+1)
			case op < 8:
				common = some()
				g.Members[r.IntN(n)].Topics = some()
			default:
				topic := g.Topics[ids[r.IntN(len(ids))]]
				topic.Partitions = max(1, topic.Partitions+r.Int32N(6)-1)
				g.Topics[topic.ID] = topic
			}
			g.Assignable = Assignment{}
			for _, id := range ids {
				g.Assignable[id] = count(int(g.Topics[id].Partitions) - r.IntN(8)/7)
			}
			for i := range g.Members {
				if g.Homogeneous {
					g.Members[i].Topics = common
				}
			}
			before := fmt.Sprint(g.Members)
			targets := assign(g)
			result := assignments(targets)
			if fmt.Sprint(g.Members) != before || !reflect.DeepEqual(targets, assign(g)) {
				t.Fatalf("seed %d, step %d: not a pure function", seed, step)
			}
			if err := check(g, result); err != nil {
				t.Fatalf("seed %d, step %d: %v\n%v\n%v", seed, step, err, g.Members, result)
			}
			for i := range g.Members {
				g.Members[i].Target = targets[i]
			}
		}
	}
}

func assignments(targets []Target) (result []Assignment) {
	for _, t := range targets {
		result = append(result, t.Assignment)
	}
	return result
}

// simple is Simple in the form of the assignors of consumer groups.
func simple(g Group) (targets []Target) {
	for _, a := range Simple(g) {
		targets = append(targets, Target{Assignment: a})
	}
	return targets
}

func size(a Assignment) (n int) {
	for _, partitions := range a {
		n += len(partitions)
	}
	return n
}

// covered checks that exactly the given partitions of subscribed topics are assigned, to
// subscribers, in ascending lists, each to at most limit members.
func covered(g Group, result []Assignment, partitions func(TopicID) []int32, limit int) error {
	holders := map[TopicID]map[int32]int{}
	for i, m := range g.Members {
		for _, id := range m.Topics {
			if holders[id] == nil {
				holders[id] = map[int32]int{}
			}
		}
		for id, list := range result[i] {
			if !slices.Contains(m.Topics, id) || len(list) == 0 || !slices.IsSorted(list) ||
				len(slices.Compact(slices.Clone(list))) != len(list) {
				return fmt.Errorf("%s has %v of %x", m.ID, list, id)
			}
			for _, p := range list {
				holders[id][p]++
				if holders[id][p] > limit {
					return fmt.Errorf("partition %d of %x has too many members", p, id)
				}
			}
		}
	}
	for id, got := range holders {
		if got := slices.Sorted(maps.Keys(got)); !slices.Equal(got, partitions(id)) {
			return fmt.Errorf("assigned of %x: %v", id, got)
		}
	}
	return nil
}

func coveredOnce(g Group, result []Assignment) error {
	all := func(id TopicID) []int32 { return count(int(g.Topics[id].Partitions)) }
	return covered(g, result, all, 1)
}

// stable checks that assigning again moves nothing.
func stable(g Group, result []Assignment, assign func(Group) []Target) error {
	g.Members = slices.Clone(g.Members)
	for i := range g.Members {
		g.Members[i].Target = Target{Assignment: result[i]}
	}
	if again := assignments(assign(g)); !reflect.DeepEqual(again, result) {
		return fmt.Errorf("assigning again gives %v", again)
	}
	return nil
}

func TestRangeGivesEvenRunsInOrder(t *testing.T) {
	walk(t, Range, func(g Group, result []Assignment) error {
		for id := range g.Topics {
			var all []int32
			var sizes []int
			for i, m := range g.Members {
				if slices.Contains(m.Topics, id) {
					all = append(all, result[i][id]...)
					sizes = append(sizes, -len(result[i][id]))
				}
			}
			if !slices.IsSorted(all) || !slices.IsSorted(sizes) ||
				len(sizes) > 0 && sizes[len(sizes)-1]-sizes[0] > 1 {
				return fmt.Errorf("topic %x: partitions %v in runs %v", id, all, sizes)
			}
		}
		return coveredOnce(g, result)
	})
}

func TestUniformIsBalancedAndSticky(t *testing.T) {
	walk(t, Uniform, func(g Group, result []Assignment) error {
		for i, m := range g.Members {
			for id := range result[i] {
				for j, other := range g.Members {
					if slices.Contains(other.Topics, id) && size(result[i]) > size(result[j])+1 {
						return fmt.Errorf("%s should give a partition to %s", m.ID, other.ID)
					}
				}
			}
			valid, kept := overlap(g, m, result[i])
			if g.Homogeneous && kept != min(valid, size(result[i])) {
				return fmt.Errorf("%s both loses and gains partitions", m.ID)
			}
		}
		if err := coveredOnce(g, result); err != nil {
			return err
		}
		return stable(g, result, Uniform)
	})
}

// overlap counts the partitions of m that it may keep, and those that it keeps in a.
func overlap(g Group, m Member, a Assignment) (valid, kept int) {
	for _, id := range m.Topics {
		for _, p := range m.Assignment[id] {
			if p < g.Topics[id].Partitions {
				valid++
			}
			if slices.Contains(a[id], p) {
				kept++
			}
		}
	}
	return valid, kept
}

func TestSimpleLeavesNoMemberOrPartitionOut(t *testing.T) {
	walk(t, simple, func(g Group, result []Assignment) error {
		for i, m := range g.Members {
			offered := 0
			for _, id := range m.Topics {
				offered += len(g.Assignable[id])
				if !g.Homogeneous && len(g.Assignable[id]) > 0 && len(result[i][id]) == 0 {
					return fmt.Errorf("%s has nothing of %x", m.ID, id)
				}
			}
			if offered > 0 && size(result[i]) == 0 {
				return fmt.Errorf("%s has nothing", m.ID)
			}
			if g.Homogeneous && slices.ContainsFunc(result,
				func(a Assignment) bool { return size(a) > size(result[i])+1 }) {
				return fmt.Errorf("%s has too little", m.ID)
			}
		}
		assignable := func(id TopicID) []int32 { return g.Assignable[id] }
		if err := covered(g, result, assignable, len(g.Members)); err != nil {
			return err
		}
		return stable(g, result, simple)
	})
}

// A compacted log can leave a partition in the targets of two members.
func TestPartitionWithTwoOwnersGetsOne(t *testing.T) {
	id := TopicID{1}
	g := Group{Topics: map[TopicID]Topic{id: {id, "t", 4}}, Assignable: Assignment{id: count(4)}}
	for _, name := range []string{"a", "b"} {
		target := NewTarget([]TopicPartitions{{id, []int32{9, 0, -1, 0, 1}}})
		g.Members = append(g.Members, Member{ID: name, Topics: []TopicID{id}, Target: target})
	}
	for _, assign := range []func(Group) []Target{Uniform, simple} {
		for _, g.Homogeneous = range []bool{true, false} {
			result := assignments(assign(g))
			if err := coveredOnce(g, result); err != nil || size(result[0]) != 2 {
				t.Errorf("%v: %v", result, err)
			}
		}
	}
}

func TestTargetKeepsOnlyAProperOrder(t *testing.T) {
	a := TopicID{1}
	b := TopicID{2}
	sorted := []TopicPartitions{{a, []int32{0}}, {b, []int32{1, 2}}}
	proper := []TopicPartitions{{b, []int32{2, 1}}, {a, []int32{0}}}
	for _, c := range []struct{ listed, want []TopicPartitions }{
		{proper, proper},
		{[]TopicPartitions{{b, []int32{2, 1, 2}}, {a, []int32{0}}}, sorted},
		{[]TopicPartitions{{b, []int32{7}}, {b, []int32{2, 1}}, {a, []int32{0}}}, sorted},
		{[]TopicPartitions{{b, []int32{2, 1}}, {a, []int32{0}}, {TopicID{3}, nil}}, sorted},
	} {
		got := NewTarget(c.listed)
		if !reflect.DeepEqual(got.List(), c.want) || !got.Same(NewTarget(sorted)) {
			t.Errorf("%v becomes %v", c.listed, got)
		}
	}
}
