package streamstopology

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// Write writes the value of a StreamsGroupTopology record after its version.
func Write(w *flex.Writer, d *Definition) {
	topic := func(t kmsg.TopicInfo) {
		w.Text(t.Topic)
		w.Int32(t.NumPartitions)
		w.Int16(t.ReplicationFactor)
		flex.WriteList(w, t.Configs, func(c kmsg.TopicInfoConfig) {
			w.Text(c.Key)
			w.Text(c.Value)
			w.Tags()
		})
		w.Tags()
	}
	w.Int32(d.Epoch)
	flex.WriteList(w, d.Subtopologies, func(s Subtopology) {
		w.Text(s.SubtopologyID)
		flex.WriteList(w, s.SourceTopics, w.Text)
		flex.WriteList(w, s.SourceTopicRegex, w.Text)
		flex.WriteList(w, s.StateChangelogTopics, topic)
		flex.WriteList(w, s.RepartitionSinkTopics, w.Text)
		flex.WriteList(w, s.RepartitionSourceTopics, topic)
		flex.WriteList(w, s.CopartitionGroups, func(g CopartitionGroup) {
			flex.WriteList(w, g.SourceTopics, w.Int16)
			flex.WriteList(w, g.SourceTopicRegex, w.Int16)
			flex.WriteList(w, g.RepartitionSourceTopics, w.Int16)
			w.Tags()
		})
		w.Tags()
	})
	w.Tags()
}

// Read reads what Write wrote. The result aliases nothing.
func Read(r *flex.Reader) *Topology {
	d := Definition{Epoch: r.Int32()}
	d.Subtopologies = flex.ReadList(r.Count(8), func() Subtopology { return readSubtopology(r) })
	r.Tags(nil)
	return New(d)
}

func readSubtopology(r *flex.Reader) Subtopology {
	names := func() []string { return flex.ReadList(r.Count(1), r.Text) }
	positions := func() []int16 { return flex.ReadList(r.Count(2), r.Int16) }
	topics := func() []kmsg.TopicInfo {
		return flex.ReadList(r.Count(9), func() kmsg.TopicInfo { return readTopic(r) })
	}
	defer r.Tags(nil)
	return Subtopology{
		SubtopologyID:           r.Text(),
		SourceTopics:            names(),
		SourceTopicRegex:        names(),
		StateChangelogTopics:    topics(),
		RepartitionSinkTopics:   names(),
		RepartitionSourceTopics: topics(),
		CopartitionGroups: flex.ReadList(r.Count(4), func() CopartitionGroup {
			defer r.Tags(nil)
			return CopartitionGroup{
				SourceTopics:            positions(),
				SourceTopicRegex:        positions(),
				RepartitionSourceTopics: positions(),
			}
		}),
	}
}

func readTopic(r *flex.Reader) kmsg.TopicInfo {
	t := kmsg.TopicInfo{Topic: r.Text(), NumPartitions: r.Int32(), ReplicationFactor: r.Int16()}
	if !r.Null() {
		t.Configs = flex.ReadList(r.Count(3), func() kmsg.TopicInfoConfig {
			defer r.Tags(nil)
			return kmsg.TopicInfoConfig{Key: r.Text(), Value: r.Text()}
		})
	}
	r.Tags(nil)
	return t
}
