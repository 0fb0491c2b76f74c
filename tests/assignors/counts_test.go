package assignors

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"oncelog/groupcoordinator/assignor"
)

// Which partitions or tasks a member gets from Kafka's simple and sticky assignors follows hash
// orders that we do not copy. So these tests give Kafka the inputs that arise from our results, and
// compare scores. A line of their corpus has Kafka's score for each step of a group.

const scoredGroups = 500

// A score measures how balanced and how sticky a result is.
type score struct{ total, least, most, kept int }

func (s score) plus(t score) score {
	return score{s.total + t.total, s.least + t.least, s.most + t.most, s.kept + t.kept}
}

func size[M ~map[K][]int32, K comparable](targets []M) (n int) {
	for _, target := range targets {
		for _, partitions := range target {
			n += len(partitions)
		}
	}
	return n
}

// rate scores the lists that members have after an assignment, against those before.
func rate[M ~map[K][]int32, K comparable](before, after []M) score {
	s := score{total: size(after), least: size(after)}
	for i := range after {
		n := size(after[i : i+1])
		s.least = min(s.least, n)
		s.most = max(s.most, n)
		for key, list := range after[i] {
			for _, p := range list {
				if slices.Contains(before[i][key], p) {
					s.kept++
				}
			}
		}
	}
	return s
}

// compareScores checks that each of our scores is near Kafka's, that 95% are equal, and that in sum
// we are as even and as sticky, within half a percent. play returns the scores of a group's steps:
// Kafka's if it is given a recorder.
func compareScores(
	t *testing.T, name string, play func(seed int, r *recorder) []score,
	near func(ours, kafkas score) bool,
) {
	if r := startRecorder(t); r != nil {
		var lines []string
		for seed := range scoredGroups {
			var words []string
			for _, s := range play(seed, r) {
				words = append(words, fmt.Sprintf("%d:%d:%d:%d", s.total, s.least, s.most, s.kept))
			}
			lines = append(lines, strings.Join(words, " "))
		}
		writeCorpus(t, name, lines)
	}
	var all, equal int
	var our, their score
	for seed, line := range readCorpus(t, name, scoredGroups) {
		words := strings.Fields(line)
		for i, ours := range play(seed, nil) {
			var s score
			_, err := fmt.Sscanf(words[i], "%d:%d:%d:%d", &s.total, &s.least, &s.most, &s.kept)
			must(t, err)
			if !near(ours, s) {
				t.Errorf("seed %d, score %d: %+v, Kafka has %+v", seed, i, ours, s)
			}
			all++
			our = our.plus(ours)
			their = their.plus(s)
			if ours == s {
				equal++
			}
		}
	}
	t.Logf("%d of %d scores are Kafka's; in sum %+v, Kafka %+v", equal, all, our, their)
	if equal*100 < all*95 || our.kept*1000 < their.kept*995 ||
		our.least*1000 < their.least*995 || our.most*1000 > their.most*1005 {
		t.Error("too far from Kafka")
	}
}

func within(n, a, b int) bool { return max(a-b, b-a) <= n }

// Both sides may leave a shared partition a member short, but not in the same cases.
func TestSimpleIsAsEvenAndStickyAsKafkas(t *testing.T) {
	compareScores(t, "simple", playSimple, func(a, b score) bool {
		return within(2, a.total, b.total) && within(1, a.least, b.least) &&
			within(1, a.most, b.most)
	})
}

// playSimple plays the history of a consumer group on a share group. Members give up topics that
// they do not subscribe to beforehand, because Kafka overlooks some of those.
func playSimple(seed int, r *recorder) (scores []score) {
	g := newGroup(seed)
	for _, in := range g.history() {
		in.Assignable = assignor.Assignment{}
		for id, t := range in.Topics {
			for p := range t.Partitions {
				in.Assignable[id] = append(in.Assignable[id], p)
			}
		}
		var before []assignor.Assignment
		for _, m := range in.Members {
			before = append(before, m.Assignment)
		}
		ours := assignor.Simple(in)
		after := ours
		if r != nil {
			after = r.simple(g, in)
		}
		scores = append(scores, rate(before, after))
		for i, m := range g.members {
			m.Assignment = ours[i]
		}
	}
	return scores
}

func (r *recorder) simple(g *group, in assignor.Group) []assignor.Assignment {
	r.reset()
	for _, t := range g.topics {
		if t.Partitions > 0 {
			r.setTopic(t)
		}
	}
	var members []any
	for _, m := range in.Members {
		names := []string{}
		held := map[string][]int32{}
		for _, id := range m.Topics {
			name := in.Topics[id].Name
			names = append(names, name)
			held[name] = append([]int32{}, m.Assignment[id]...)
		}
		members = append(members,
			map[string]any{"ID": m.ID, "Arrival": m.Arrival, "Topics": names, "Partitions": held})
	}
	joining := ""
	if in.Sender.Joins {
		joining = in.Sender.ID
	}
	var named []map[string][]int32
	r.call("simple", map[string]any{"Members": members, "Homogeneous": in.Homogeneous,
		"Joining": joining, "Peak": in.Peak}, &named)
	var result []assignor.Assignment
	for i, partitions := range named {
		result = append(result, assignor.Assignment{})
		for _, t := range g.topics {
			result[i][t.ID] = partitions[t.Name]
		}
	}
	return result
}

func TestStickyIsAsEvenAndStickyAsKafkas(t *testing.T) {
	compareScores(t, "sticky", playSticky, func(a, b score) bool { return a.total == b.total })
}

// playSticky returns two scores for each step: of the active and of the standby tasks.
func playSticky(seed int, r *recorder) (scores []score) {
	random := rand.New(rand.NewPCG(uint64(seed), 1071))
	var topology []assignor.Subtopology
	for i := range 1 + random.IntN(4) {
		topology = append(topology, assignor.Subtopology{
			ID: fmt.Sprint(i), Tasks: 1 + random.Int32N(12), Stateful: random.IntN(3) > 0})
	}
	var members []assignor.TaskMember
	for step := range 12 {
		if n := len(members); n > 1 && random.IntN(3) == 0 {
			i := random.IntN(n)
			members = slices.Delete(members, i, i+1)
		} else {
			m := assignor.TaskMember{ID: fmt.Sprint("m", step),
				ProcessID: fmt.Sprint("p", random.IntN(6)), Offsets: map[assignor.Task]int64{}}
			for range random.IntN(3) {
				task := assignor.Task{Subtopology: "0", Partition: random.Int32N(12)}
				m.Offsets[task] = random.Int64N(1000)
			}
			members = append(members, m)
		}
		ours := assignor.Sticky(members, topology, seed%3)
		after := ours
		if r != nil {
			after = r.sticky(members, topology, seed%3)
		}
		var active, standby [2][]assignor.Tasks
		for i, m := range members {
			active[0] = append(active[0], m.Active)
			active[1] = append(active[1], after[i].Active)
			standby[0] = append(standby[0], m.Standby)
			standby[1] = append(standby[1], after[i].Standby)
			members[i].Active = ours[i].Active
			members[i].Standby = ours[i].Standby
		}
		scores = append(scores, rate(active[0], active[1]), rate(standby[0], standby[1]))
	}
	return scores
}

func (r *recorder) sticky(
	members []assignor.TaskMember, topology []assignor.Subtopology, standbys int,
) (result []assignor.TaskAssignment) {
	orEmpty := func(t assignor.Tasks) assignor.Tasks {
		if t == nil {
			return assignor.Tasks{}
		}
		return t
	}
	var list []any
	for _, m := range members {
		offsets := map[int32]int64{}
		for task, offset := range m.Offsets {
			offsets[task.Partition] = offset
		}
		list = append(list, map[string]any{"ID": m.ID, "ProcessID": m.ProcessID,
			"Active": orEmpty(m.Active), "Standby": orEmpty(m.Standby),
			"Offsets": map[string]any{"0": offsets}})
	}
	r.call("sticky", map[string]any{"Members": list, "Topology": topology, "Standbys": standbys},
		&result)
	return result
}
