package assignor

import (
	"maps"
	"slices"
)

// TopicID is the UUID of a topic.
type TopicID = [16]byte

// An Assignment lists partitions by topic, in ascending order. It is immutable. An assignor's
// result has no empty lists, and may be nil for a member that gets nothing.
type Assignment map[TopicID][]int32

// A Topic is the metadata of a topic.
type Topic struct {
	ID         TopicID
	Name       string
	Partitions int32
}

// A Member is a member of a consumer group or a share group.
type Member struct {
	ID         string
	InstanceID *string
	Topics     []TopicID // the subscribed topics that exist, each once, in any order
	Target               // the current one; it may name what no longer exists
	Arrival    int       // higher for a member that joined later
}

// A Group is the input of Range, Uniform and Simple.
type Group struct {
	Members []Member          // sorted by ID
	Topics  map[TopicID]Topic // at least the subscribed topics
	// Homogeneous reports whether all members subscribe to the same topics. Only the first member's
	// Topics are read then.
	Homogeneous bool
	// Assignable lists the partitions that Simple may assign: those with share state.
	Assignable Assignment

	// The remaining fields and Member.Arrival only break ties as Kafka does.
	Names  []string // of the subscribed topics, also those that do not exist; sorted
	Sender Sender
	Peak   int // the most members that the coordinator has seen in the group, before Sender joined
}

// A Sender is the member whose request causes an assignment.
type Sender struct {
	ID    string
	Joins bool
	Names []string // the subscribed topics as the request lists them, if it does
}

// A plan is the unfinished assignment of one topic. Members are identified by their rank, which is
// their position in the order in which the assignor visits them.
type plan struct {
	Topic
	subscribers []int32 // ranks, ascending; shared between the plans of a homogeneous group
	owners      []int32 // ranks by partition, or noOwner
}

const noOwner = -1

// plans returns a plan without owners for each subscribed topic. order has the indexes of the
// members by rank.
func (g Group) plans(order []int32) []plan {
	var plans []plan
	if g.Homogeneous && len(order) > 0 {
		everybody := count(len(order))
		for _, id := range g.Members[0].Topics {
			plans = append(plans, g.plan(id, everybody))
		}
		return plans
	}
	index := map[TopicID]int{}
	for rank, m := range order {
		for _, id := range g.Members[m].Topics {
			i, known := index[id]
			if !known {
				i = len(plans)
				index[id] = len(plans)
				plans = append(plans, g.plan(id, nil))
			}
			plans[i].subscribers = append(plans[i].subscribers, int32(rank))
		}
	}
	return plans
}

func (g Group) plan(id TopicID, subscribers []int32) plan {
	p := plan{Topic: g.Topics[id], subscribers: subscribers}
	p.ID = id
	p.owners = slices.Repeat([]int32{noOwner}, int(p.Partitions))
	return p
}

// ownedBy reports whether a partition exists and has the given owner.
func (p *plan) ownedBy(partition, rank int32) bool {
	return partition >= 0 && partition < p.Partitions && p.owners[partition] == rank
}

// claim makes a member the owner of a partition if that exists and has none.
func (p *plan) claim(partition, rank int32) bool {
	if !p.ownedBy(partition, noOwner) {
		return false
	}
	p.owners[partition] = rank
	return true
}

// byOwner returns the partitions, those of one owner together and ascending. All have an owner.
// scratch has a zero for each member, before and after.
func (p *plan) byOwner(scratch []int32) []int32 {
	var owners []int32
	for _, rank := range p.owners {
		scratch[rank]++
		if scratch[rank] == 1 {
			owners = append(owners, rank)
		}
	}
	start := int32(0)
	for _, rank := range owners {
		start, scratch[rank] = start+scratch[rank], start
	}
	sorted := make([]int32, len(p.owners))
	for partition, rank := range p.owners {
		sorted[scratch[rank]] = int32(partition)
		scratch[rank]++
	}
	for _, rank := range owners {
		scratch[rank] = 0
	}
	return sorted
}

// lists calls f with each owner and its partitions, ascending. scratch is as for byOwner.
func (p *plan) lists(scratch []int32, f func(rank int32, partitions []int32)) {
	for rest := p.byOwner(scratch); len(rest) > 0; {
		rank := p.owners[rest[0]]
		n := 1
		for n < len(rest) && p.owners[rest[n]] == rank {
			n++
		}
		f(rank, rest[:n:n])
		rest = rest[n:]
	}
}

// settle reuses the old assignment of each unchanged member, and copies the lists of the others.
// Otherwise each member's target could pin the backing array of a whole topic.
func (g Group) settle(result []Assignment) []Assignment {
	for i, a := range result {
		if old := g.Members[i].Assignment; maps.EqualFunc(a, old, slices.Equal) {
			result[i] = old
			continue
		}
		for id, partitions := range a {
			a[id] = slices.Clone(partitions)
		}
	}
	return result
}

func (a *Assignment) put(id TopicID, partitions []int32) {
	if *a == nil {
		*a = Assignment{}
	}
	(*a)[id] = partitions
}

// count returns 0, 1, ... n-1.
func count(n int) []int32 {
	numbers := make([]int32, n)
	for i := range numbers {
		numbers[i] = int32(i)
	}
	return numbers
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }
