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

// A Warning names one reason why the loss of a node would do harm, and the topics that it affects.
// It does not make the cluster unhealthy.
type Warning struct {
	// Reason is single-replica, min-isr, single-copy, throttle, voters or balancer. Only
	// [Warnings] has offline too.
	Reason string   `json:"reason"`
	Text   string   `json:"text"`
	Remedy string   `json:"remedy"`
	Topics []string `json:"topics"`
}

// LeftoverThrottle is the reason of the Warning about a throttle without a reassignment.
const LeftoverThrottle = "throttle"

// maxNamedTopics bounds the topics in the text of a Warning.
const maxNamedTopics = 50

// Warnings returns only the warnings about topics, for a cluster with the given number of brokers.
func Warnings(ctx context.Context, cluster survey.Cluster, nodes int) ([]Warning, error) {
	if nodes < 2 {
		return nil, nil
	}
	s := new(responses)
	c := survey.At(cluster, survey.AnyNode)
	if err := s.readPartitions(ctx, c); err != nil {
		return nil, err
	}
	s.readMoves(ctx, cluster)
	err := s.readConfigs(ctx, c, nodes)
	return append(s.offlineWarnings(), s.warnings(nodes)...), err
}

// offlineWarnings returns one with the reason Offline, if a partition has no leader.
func (s *responses) offlineWarnings() []Warning {
	var names, topics []string
	for p, state := range s.partitions {
		if state.LeaderID < 0 {
			names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
			topics = append(topics, p.Topic)
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	slices.Sort(topics)
	return []Warning{{
		Reason: Offline, Topics: slices.Compact(topics),
		Text: fmt.Sprintf("There is no leader for %s: %s", prose.Count(len(names), "partition"),
			prose.Abridge(names)),
		Remedy: `Start the nodes that "oncelog cluster" names, or go on without their records ` +
			`with "oncelog cluster elect".`,
	}}
}

// warnings returns none for a single node, which has no other node to fail over to.
func (s *responses) warnings(nodes int) []Warning {
	warnings := []Warning{}
	if nodes < 2 {
		return warnings
	}
	single := map[string]bool{}
	tight := map[string]bool{}
	loose := map[string]bool{}
	// The balancer raises the minimum of the internal topics when its reassignments are done.
	growing := s.management.Managed && s.management.Planned+s.management.Moving > 0
	for p := range s.partitions {
		switch n := s.factor(p); {
		case n == 1:
			single[p.Topic] = true
		case n <= s.minISR[p.Topic]:
			tight[p.Topic] = true
		case n >= 3 && s.minISR[p.Topic] == 1 && s.internalTopics[p.Topic] && !growing:
			loose[p.Topic] = true
		}
	}
	add := func(set map[string]bool, reason, format, remedy string) {
		if len(set) == 0 {
			return
		}
		topics := slices.Sorted(maps.Keys(set))
		names := strings.Join(topics[:min(len(topics), maxNamedTopics)], ", ")
		if len(topics) > maxNamedTopics {
			names += fmt.Sprintf(" and %d more", len(topics)-maxNamedTopics)
		}
		text := fmt.Sprintf(format, prose.Count(len(topics), "topic")) + ": " + names
		warnings = append(warnings, Warning{reason, text, remedy, topics})
	}
	const fragile = "%s would not survive the loss of a node, "
	add(single, "single-replica", fragile+"with only one replica",
		fmt.Sprintf(`Run "oncelog replicas TOPIC %d", or with --all for every topic.`,
			min(nodes, 3)))
	add(tight, "min-isr", fragile+"because writes with acks=all need every replica",
		tightRemedy(nodes))
	add(loose, "single-copy",
		fragile+"because min.insync.replicas=1 lets an acknowledged commit be on one disk",
		`Run "oncelog topic set TOPIC min.insync.replicas=2" for each.`)
	if s.moving != nil {
		idle := maps.Clone(s.throttled)
		for p := range s.moving {
			delete(idle, p.Topic)
		}
		add(idle, LeftoverThrottle,
			"%s would catch up slowly after a restart, because a throttle is set without a "+
				"reassignment",
			`Run "oncelog replicas TOPIC --throttle off", or with --all for every topic.`)
	}
	return warnings
}

// tightRemedy returns how a topic gets a spare replica, without causing another warning.
func tightRemedy(nodes int) string {
	if nodes < 3 {
		return `Run "oncelog topic set TOPIC min.insync.replicas=1".`
	}
	return `Run "oncelog replicas TOPIC 3" if it has two replicas, ` +
		`and "oncelog topic set TOPIC min.insync.replicas=2".`
}

func (s *responses) voterWarnings() []Warning {
	advice := s.quorum.Advice(len(s.brokers))
	if advice == "" {
		return nil
	}
	voters := len(s.quorum.Voters())
	text := fmt.Sprintf("%d voters tolerate no more failures than %d", voters, voters-1)
	if voters < 3 {
		text = "the cluster would not survive the loss of a voter, because it has only " +
			fmt.Sprint(voters)
	}
	return []Warning{{"voters", text, advice, []string{}}}
}
