package streamstopology

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Status tells the members of a group why they have no tasks, or what they must do.
type Status = kmsg.StreamsGroupHeartbeatResponseStatus

// The codes of a Status.
const (
	StaleTopology int8 = iota
	MissingSourceTopics
	IncorrectlyPartitionedTopics
	MissingInternalTopics
	ShutdownApplication
	AssignmentDelayed
	MissingClientTags
)

// MaxTasks limits the tasks of a topology, so that the records of a member that has them all fit
// one batch.
const MaxTasks = 50_000

// A Plan is what a topology needs, given the topics that exist.
type Plan struct {
	// Problem is nil if the topology is ready.
	Problem *Status
	// Missing holds the internal topics to create, sorted, if that is the problem.
	Missing []kmsg.CreateTopicsRequestTopic
	// Tasks holds the number of tasks by subtopology id, if the topology is ready.
	Tasks map[string]int32
	// Total is the sum of Tasks.
	Total int64
	// Partitions holds the partition counts by topic, if the topology is ready.
	Partitions map[string]int32
}

// Plan computes the tasks and the internal topics. existing returns the partition count of a topic,
// or 0 if there is no such topic. t.Err must be nil.
func (t *Topology) Plan(existing func(topic string) int32) *Plan {
	p := planner{Topology: t, existing: existing}
	if problem := p.checkSources(); problem != nil {
		return &Plan{Problem: problem}
	}
	p.internal, _ = repartitionCounts(&t.Definition, existing) // Check has seen its errors
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		for _, g := range s.CopartitionGroups {
			if problem := p.copartition(s, g); problem != nil {
				return &Plan{Problem: problem}
			}
		}
	}
	tasks, problem := p.countTasks()
	if problem != nil {
		return &Plan{Problem: problem}
	}
	if missing, problem := p.checkInternalTopics(); problem != nil {
		return &Plan{Problem: problem, Missing: missing}
	}
	plan := &Plan{Tasks: tasks, Partitions: make(map[string]int32, len(t.Topics))}
	for _, n := range tasks {
		plan.Total += int64(n)
	}
	for _, name := range t.Topics {
		plan.Partitions[name] = existing(name)
	}
	return plan
}

type planner struct {
	*Topology
	existing func(topic string) int32
	internal map[string]int32 // the partition counts that the internal topics must have
}

func status(code int8, format string, args ...any) *Status {
	return &Status{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)}
}

// Summarize lists at most three names.
func Summarize(names []string) string {
	if len(names) <= 3 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d additional topics", strings.Join(names[:3], ", "), len(names)-3)
}

func (p *planner) count(topic string) int32 { return cmp.Or(p.existing(topic), p.internal[topic]) }

func (p *planner) checkSources() *Status {
	var missing []string
	for i := range p.Subtopologies {
		for _, name := range p.Subtopologies[i].SourceTopics {
			if p.existing(name) == 0 {
				missing = append(missing, name)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return status(MissingSourceTopics, "Source topics %s are missing.",
		Summarize(slices.Compact(missing)))
}

// repartitionCounts returns the partition counts of the repartition topics. A topic that is defined
// without one gets the count of the widest input of a subtopology that writes it.
//
// Kafka passes over the subtopologies until nothing changes, and each decides its sinks as soon as
// one of its inputs is known. The queue visits them in that order, but only once each.
func repartitionCounts(d *Definition, existing func(string) int32) (map[string]int32, error) {
	n := len(d.Subtopologies)
	counts := map[string]int32{}
	readers := map[string][]int{}
	for i := range d.Subtopologies {
		for _, t := range d.Subtopologies[i].RepartitionSourceTopics {
			readers[t.Topic] = append(readers[t.Topic], i)
			if t.NumPartitions != 0 {
				counts[t.Topic] = t.NumPartitions
			}
		}
	}
	widest := func(s *Subtopology) (count int32) {
		for _, name := range s.SourceTopics {
			count = max(count, existing(name))
		}
		for _, t := range s.RepartitionSourceTopics {
			count = max(count, counts[t.Topic])
		}
		return count
	}
	var queue []int // of pass*n + position, ascending
	queued := make([]bool, n)
	for i := range d.Subtopologies {
		queued[i] = widest(&d.Subtopologies[i]) > 0
		if queued[i] {
			queue = append(queue, i)
		}
	}
	for len(queue) > 0 {
		turn := queue[0]
		queue = queue[1:]
		s := &d.Subtopologies[turn%n]
		count := widest(s)
		for _, sink := range s.RepartitionSinkTopics {
			if counts[sink] != 0 {
				continue
			}
			counts[sink] = count
			for _, i := range readers[sink] {
				if !queued[i] {
					next := turn + (i-turn%n+n)%n
					at, _ := slices.BinarySearch(queue, next)
					queue = slices.Insert(queue, at, next)
					queued[i] = true
				}
			}
		}
	}
	return counts, checkDerived(d, counts)
}

func checkDerived(d *Definition, counts map[string]int32) error {
	const failed = "Failed to compute number of partitions for all repartition topics"
	unknown := func(name string) bool { return counts[name] == 0 }
	for i := range d.Subtopologies {
		if slices.ContainsFunc(d.Subtopologies[i].RepartitionSinkTopics, unknown) {
			return invalid(failed + ". There may be loops in the topology that cannot be resolved.")
		}
	}
	for i := range d.Subtopologies {
		for _, t := range d.Subtopologies[i].RepartitionSourceTopics {
			if unknown(t.Topic) {
				return invalid(failed +
					", because a repartition source topic is never used as a sink topic.")
			}
		}
	}
	return nil
}

// copartition gives the repartition topics of g one count: that of its source topics, or else that
// of its repartition topics with a defined count, or else the largest.
func (p *planner) copartition(s *Subtopology, g CopartitionGroup) *Status {
	deciding := map[string]int32{}
	for _, i := range g.SourceTopics {
		deciding[s.SourceTopics[i]] = p.count(s.SourceTopics[i])
	}
	var count int32
	for _, i := range g.RepartitionSourceTopics {
		t := &s.RepartitionSourceTopics[i]
		count = max(count, p.count(t.Topic))
		if t.NumPartitions != 0 && len(g.SourceTopics) == 0 {
			deciding[t.Topic] = p.count(t.Topic)
		}
	}
	var listed []string
	equal := true
	for i, name := range slices.Sorted(maps.Keys(deciding)) {
		equal = equal && (i == 0 || deciding[name] == count)
		count = deciding[name]
		listed = append(listed, fmt.Sprintf("%s=%d", name, count))
	}
	if !equal {
		return status(IncorrectlyPartitionedTopics,
			"Following topics do not have the same number of partitions: [{%s}]",
			strings.Join(listed[:min(len(listed), maxListed)], ", "))
	}
	for _, i := range g.RepartitionSourceTopics {
		t := &s.RepartitionSourceTopics[i]
		if t.NumPartitions != 0 && p.count(t.Topic) != count {
			return status(IncorrectlyPartitionedTopics, "Number of partitions [%d] of repartition "+
				"topic [%s] doesn't match number of partitions [%d] of the source topic.",
				p.count(t.Topic), t.Topic, count)
		}
		p.internal[t.Topic] = count
	}
	return nil
}

// maxListed keeps a list of topics within the length of a protocol string.
const maxListed = 100

// countTasks returns the tasks by subtopology, and sets the counts of the changelog topics.
func (p *planner) countTasks() (map[string]int32, *Status) {
	tasks := make(map[string]int32, len(p.Subtopologies))
	total := int64(0)
	for i := range p.Subtopologies {
		s := &p.Subtopologies[i]
		var count int32
		for _, name := range Inputs(s) {
			count = max(count, p.count(name))
		}
		for _, t := range s.StateChangelogTopics {
			p.internal[t.Topic] = max(p.internal[t.Topic], count)
		}
		tasks[s.SubtopologyID] = count
		total += int64(count)
	}
	if total > MaxTasks {
		return nil, status(IncorrectlyPartitionedTopics,
			"The topology has %d tasks, but the limit is %d.", total, MaxTasks)
	}
	return tasks, nil
}

func (p *planner) checkInternalTopics() ([]kmsg.CreateTopicsRequestTopic, *Status) {
	defined := map[string]kmsg.TopicInfo{}
	for i := range p.Subtopologies {
		s := &p.Subtopologies[i]
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			defined[t.Topic] = t
		}
	}
	var missing []kmsg.CreateTopicsRequestTopic
	var names []string
	for _, name := range slices.Sorted(maps.Keys(defined)) {
		switch found, want := p.existing(name), p.internal[name]; found {
		case want:
		case 0:
			missing = append(missing, creation(defined[name], want))
			names = append(names, name)
		default:
			return nil, status(IncorrectlyPartitionedTopics, "Existing topic %s has different "+
				"number of partitions: expected %d, found %d", name, want, found)
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	return missing, status(MissingInternalTopics, "Internal topics are missing: %s",
		Summarize(names))
}

func creation(t kmsg.TopicInfo, partitions int32) kmsg.CreateTopicsRequestTopic {
	c := kmsg.NewCreateTopicsRequestTopic()
	c.Topic = t.Topic
	c.NumPartitions = partitions
	c.ReplicationFactor = cmp.Or(t.ReplicationFactor, -1)
	for _, config := range t.Configs {
		c.Configs = append(c.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: config.Key, Value: &config.Value})
	}
	return c
}
