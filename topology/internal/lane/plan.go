package lane

import (
	"context"
	"slices"
	"sync/atomic"

	"oncelog/topology/internal/table"
)

// A Plan is a topology without its Go types. It is immutable once it runs.
type Plan struct {
	Stages  []*Stage
	Streams map[string]int32 // partition counts of the topics between stages
	Bundled map[string]int32 // the part of Streams that Stage.Bundled refers to
	Globals []*Global
	// Marked has the streams that carry watermarks. Only a stage that declares one may send to it.
	Marked map[string]bool
}

// A Global is a view of a topic that the lanes may use.
type Global struct {
	Topic string
	// Attach begins a run. The view reports a value that it cannot decode to stop.
	Attach func(ctx context.Context, stop func(error))
	// Publish replaces the view's partitions, which must not change afterwards.
	Publish func(partitions []*table.Memory)
	// Reloading counts the partitions that are being read again.
	Reloading *atomic.Int32
}

// Resolve derives the paths of the watermarks. Only those that lead to an event-time timer count.
func (p *Plan) Resolve() {
	p.Marked = map[string]bool{}
	for _, s := range p.Stages {
		s.Timed = false
		s.Upstream = nil
		s.Marked = nil
	}
	for _, s := range p.Stages {
		if s.Clock == EventTime {
			p.needTime(s)
		}
	}
	for _, s := range p.Stages {
		s.Covered = p.covered(s.Upstream)
	}
}

func (p *Plan) covered(names []string) map[string][]string {
	covered := map[string][]string{}
	for _, name := range names {
		own := len(p.timeSources(name))
		for _, other := range names {
			if p.stage(name).Upstream != nil && len(p.timeSources(name, other)) == own {
				covered[name] = append(covered[name], other)
			}
		}
	}
	return covered
}

// timeSources returns the topics from which the watermarks of stages come.
func (p *Plan) timeSources(names ...string) map[string]bool {
	topics := map[string]bool{}
	for i := 0; i < len(names); i++ {
		s := p.stage(names[i])
		if s.Upstream == nil {
			topics[s.Input] = true
		}
		for _, upstream := range s.Upstream {
			if !slices.Contains(names, upstream) {
				names = append(names, upstream)
			}
		}
	}
	return topics
}

func (p *Plan) stage(name string) *Stage {
	return p.Stages[slices.IndexFunc(p.Stages, func(s *Stage) bool { return s.Name == name })]
}

// Writers returns the stages that declare that they send to a topic.
func (p *Plan) Writers(topic string) (writers []*Stage) {
	for _, s := range p.Stages {
		if slices.Contains(s.Sends, topic) {
			writers = append(writers, s)
		}
	}
	return writers
}

func (p *Plan) needTime(reader *Stage) {
	if reader.Timed {
		return
	}
	reader.Timed = true
	if p.Streams[reader.Input] == 0 {
		return
	}
	p.Marked[reader.Input] = true
	for _, writer := range p.Writers(reader.Input) {
		// In a cycle, the watermark would wait for itself.
		if p.reaches(reader, writer, map[*Stage]bool{}) {
			continue
		}
		reader.Upstream = append(reader.Upstream, writer.Name)
		if !slices.Contains(writer.Marked, reader.Input) {
			writer.Marked = append(writer.Marked, reader.Input)
		}
		p.needTime(writer)
	}
}

func (p *Plan) reaches(from, to *Stage, seen map[*Stage]bool) bool {
	if from == to || seen[from] {
		return from == to
	}
	seen[from] = true
	return slices.ContainsFunc(p.Stages, func(next *Stage) bool {
		return slices.Contains(from.Sends, next.Input) && p.reaches(next, to, seen)
	})
}
