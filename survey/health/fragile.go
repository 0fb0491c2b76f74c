package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// A Warning names the topics that would not survive the loss of a node for one reason. It does not
// make the cluster unhealthy.
type Warning struct {
	Reason string   `json:"reason"` // single-replica or min-isr
	Text   string   `json:"text"`
	Remedy string   `json:"remedy"`
	Topics []string `json:"topics"`
}

// maxNamedTopics bounds the topics in the text of a Warning.
const maxNamedTopics = 50

// Warnings returns only the warnings of a cluster with the given number of brokers.
func Warnings(ctx context.Context, cluster survey.Cluster, nodes int) ([]Warning, error) {
	if nodes < 2 {
		return nil, nil
	}
	s, c := new(responses), survey.At(cluster, survey.AnyNode)
	if err := s.readPartitions(ctx, c); err != nil {
		return nil, err
	}
	s.readMoves(ctx, cluster)
	err := s.readMinISR(ctx, c)
	return s.warnings(nodes), err
}

// warnings returns none for a single node, which has no other node to fail over to.
func (s *responses) warnings(nodes int) []Warning {
	warnings := []Warning{}
	if nodes < 2 {
		return warnings
	}
	single, tight := map[string]bool{}, map[string]bool{}
	for p := range s.partitions {
		if n := s.factor(p); n == 1 {
			single[p.Topic] = true
		} else if n <= s.minISR[p.Topic] {
			tight[p.Topic] = true
		}
	}
	add := func(set map[string]bool, reason, why, remedy string) {
		if len(set) == 0 {
			return
		}
		topics := slices.Sorted(maps.Keys(set))
		names := strings.Join(topics[:min(len(topics), maxNamedTopics)], ", ")
		if len(topics) > maxNamedTopics {
			names += fmt.Sprintf(" and %d more", len(topics)-maxNamedTopics)
		}
		text := fmt.Sprintf("%s would not survive the loss of a node, %s: %s",
			prose.Count(len(topics), "topic"), why, names)
		warnings = append(warnings, Warning{reason, text, remedy, topics})
	}
	add(single, "single-replica", "with only one replica",
		fmt.Sprintf(`Run "oncelog replicas TOPIC %d", or with --all for every topic.`, min(nodes, 3)))
	add(tight, "min-isr", "because writes with acks=all need every replica",
		"Set min.insync.replicas below the number of replicas.")
	return warnings
}
