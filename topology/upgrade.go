package topology

import (
	"slices"
	"strings"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
)

// These checks refuse a program whose new stages would make the results of the others wrong. They
// rely on the order in which topics are created: streams, and then the lane logs by their stages.

// checkNewInput rejects a stage that expects all records from a stream which does not exist yet,
// although its writer does.
func checkNewInput(p *lane.Plan, topics map[string]kafka.Topic, s *lane.Stage) error {
	isNew := topics[s.Input].Partitions+topics[s.Log].Partitions == 0
	if !isNew || p.Streams[s.Input] == 0 || s.Start == lane.Newest {
		return nil
	}
	for _, writer := range p.Writers(s.Input) {
		if topics[writer.Log].Partitions == 0 {
			continue
		}
		return lane.Fatalf("it is new, and would miss what stage %s has already sent; add a new "+
			"flow.From and stages of its own before it, or %s, or call StartAtEnd(%q) to leave "+
			"the old records out", writer.Name, renameAdvice(p, topics, s), s.Name)
	}
	return nil
}

// checkNewWriter rejects a new stage that would send old input to one that has run.
func checkNewWriter(p *lane.Plan, topics map[string]kafka.Topic, s *lane.Stage) error {
	if topics[s.Log].Partitions > 0 || s.Start == lane.Newest {
		return nil
	}
	for _, reader := range p.Stages[slices.Index(p.Stages, s)+1:] {
		if !reader.ReadsBundles() || !slices.Contains(s.Sends, reader.Input) ||
			topics[reader.Log].Partitions == 0 {
			continue
		}
		return lane.Fatalf("it is new, so stage %s might get the same records a second time; %s, "+
			"or call StartAtEnd(%q) to leave the old records out", reader.Name,
			renameAdvice(p, topics, s), s.Name)
	}
	return nil
}

// renameAdvice names the stages that have run, and that streams connect with s.
func renameAdvice(p *lane.Plan, topics map[string]kafka.Topic, s *lane.Stage) string {
	connected := []*lane.Stage{s}
	for i := 0; i < len(connected); i++ {
		for _, other := range p.Stages {
			linked := slices.Contains(other.Sends, connected[i].Input) ||
				slices.Contains(connected[i].Sends, other.Input)
			if linked && !slices.Contains(connected, other) {
				connected = append(connected, other)
			}
		}
	}
	var names []string
	for _, stage := range p.Stages {
		if slices.Contains(connected, stage) && topics[stage.Log].Partitions > 0 {
			names = append(names, stage.Name)
		}
	}
	return "also rename " + strings.Join(names, ", ") + " (all output is then sent again)"
}
