package streamstopology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// The parts of a topology, as a heartbeat carries them.
type (
	Definition       = kmsg.StreamsGroupHeartbeatRequestTopology
	Subtopology      = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	CopartitionGroup = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// maxParts limits the sum of a topology's subtopologies, topics, configs and copartition entries.
const maxParts = 50_000

// MaxIDBytes limits the id of a subtopology, which is hashed once for each task.
const MaxIDBytes = 255

// A rejection is an error code with the exact message for the client.
type rejection struct {
	code    *kerr.Error
	message string
}

func (r *rejection) Error() string { return r.message }
func (r *rejection) Unwrap() error { return r.code }

func invalid(format string, args ...any) error {
	return &rejection{kerr.StreamsInvalidTopology, fmt.Sprintf(format, args...)}
}

// Topics returns the names of all topics that d reads or writes, sorted and distinct. d may be nil.
func Topics(d *Definition) []string {
	if d == nil {
		return nil
	}
	var names []string
	for i := range d.Subtopologies {
		s := &d.Subtopologies[i]
		names = append(append(names, Inputs(s)...), s.RepartitionSinkTopics...)
		for _, t := range s.StateChangelogTopics {
			names = append(names, t.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Inputs returns the source and repartition topics that s reads, sorted and distinct.
func Inputs(s *Subtopology) []string {
	names := slices.Clone(s.SourceTopics)
	for _, t := range s.RepartitionSourceTopics {
		names = append(names, t.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// CheckNames rejects the names that a topology must not use: those of the broker's own topics, and
// illegal ones.
func CheckNames(names []string, isInternal func(string) bool) error {
	var internal, illegal []string
	for _, name := range names {
		if isInternal(name) {
			internal = append(internal, name)
		} else if protocol.CheckTopicName(name) != nil {
			illegal = append(illegal, name)
		}
	}
	if len(internal) > 0 {
		return invalid("Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.",
			strings.Join(internal, ","))
	}
	if len(illegal) > 0 {
		return invalid("Topic names %s are not valid topic names.", strings.Join(illegal, ","))
	}
	return nil
}

// CheckSupported rejects the features of the protocol that Kafka does not implement. d may be nil.
func CheckSupported(d *Definition) error {
	hasRegex := func(s Subtopology) bool { return len(s.SourceTopicRegex) > 0 }
	if d != nil && slices.ContainsFunc(d.Subtopologies, hasRegex) {
		return &rejection{kerr.InvalidRequest,
			"Regular expressions for source topics are not supported yet."}
	}
	return nil
}

// Check rejects a topology that no set of topics can make ready, with STREAMS_INVALID_TOPOLOGY.
func Check(d *Definition) error {
	if d.Epoch < 0 {
		return invalid("Topology epoch must be non-negative.")
	}
	if n := countParts(d); n > maxParts {
		return invalid("The topology has %d subtopologies, topics and configs, "+
			"but the limit is %d.", n, maxParts)
	}
	seen := make(map[string]bool, len(d.Subtopologies))
	for i := range d.Subtopologies {
		s := &d.Subtopologies[i]
		if len(s.SubtopologyID) > MaxIDBytes {
			return invalid("SubtopologyId can't be longer than %d bytes.", MaxIDBytes)
		}
		if seen[s.SubtopologyID] {
			return invalid("Subtopology %s is defined more than once.", s.SubtopologyID)
		}
		seen[s.SubtopologyID] = true
		if err := checkSubtopology(s); err != nil {
			return err
		}
	}
	// Which counts can be derived does not depend on the counts of the sources.
	_, err := repartitionCounts(d, func(string) int32 { return 1 })
	return err
}

func countParts(d *Definition) int {
	n := len(d.Subtopologies)
	for i := range d.Subtopologies {
		s := &d.Subtopologies[i]
		n += len(s.SourceTopics) + len(s.RepartitionSinkTopics)
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			n += 1 + len(t.Configs)
		}
		for _, g := range s.CopartitionGroups {
			n += 1 + len(g.SourceTopics) + len(g.RepartitionSourceTopics)
		}
	}
	return n
}

func checkSubtopology(s *Subtopology) error {
	for _, t := range s.StateChangelogTopics {
		if t.NumPartitions != 0 {
			return invalid("Changelog topic %s must have an undefined partition count, "+
				"but it is set to %d.", t.Topic, t.NumPartitions)
		}
	}
	if len(s.SourceTopics)+len(s.RepartitionSourceTopics) == 0 {
		return invalid("No source topics found for subtopology %s", s.SubtopologyID)
	}
	for _, t := range s.RepartitionSourceTopics {
		if t.NumPartitions < 0 {
			return invalid("Repartition topic %s has a negative partition count.", t.Topic)
		}
	}
	beyond := func(positions []int16, n int) bool {
		return slices.ContainsFunc(positions, func(i int16) bool { return i < 0 || int(i) >= n })
	}
	for _, g := range s.CopartitionGroups {
		if beyond(g.SourceTopics, len(s.SourceTopics)) ||
			beyond(g.SourceTopicRegex, len(s.SourceTopicRegex)) ||
			beyond(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return invalid("A copartition group of subtopology %s refers to a topic that the "+
				"subtopology does not read.", s.SubtopologyID)
		}
	}
	return nil
}
