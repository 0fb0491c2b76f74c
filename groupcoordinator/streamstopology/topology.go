package streamstopology

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// A Topology is a stored definition with its indexes.
type Topology struct {
	Definition
	// Err is the result of Check. Kafka stores some invalid topologies while their source topics
	// are missing, so a log may hold one.
	Err error
	// Topics holds the names of all topics, sorted.
	Topics []string

	byID    map[string]*Subtopology
	readers map[string]string // the id of the subtopology that reads a topic
}

// New indexes d, which must not change afterwards.
func New(d Definition) *Topology {
	t := &Topology{
		Definition: d,
		Err:        Check(&d),
		Topics:     Topics(&d),
		byID:       make(map[string]*Subtopology, len(d.Subtopologies)),
		readers:    map[string]string{},
	}
	for i := range d.Subtopologies {
		s := &d.Subtopologies[i]
		t.byID[s.SubtopologyID] = s
		for _, name := range Inputs(s) {
			t.readers[name] = s.SubtopologyID
		}
	}
	return t
}

// Subtopology returns the subtopology with the given id, or nil.
func (t *Topology) Subtopology(id string) *Subtopology { return t.byID[id] }

// Reader returns the id of the subtopology that reads a topic.
func (t *Topology) Reader(topic string) (id string, ok bool) {
	id, ok = t.readers[topic]
	return id, ok
}

// Equal reports whether d has the same epoch and the same subtopologies, in any order.
func (t *Topology) Equal(d *Definition) bool {
	var a, b flex.Writer
	Write(&a, sorted(&t.Definition))
	Write(&b, sorted(d))
	return bytes.Equal(a.Buf, b.Buf)
}

func sorted(d *Definition) *Definition {
	list := slices.SortedFunc(slices.Values(d.Subtopologies), func(a, b Subtopology) int {
		return strings.Compare(a.SubtopologyID, b.SubtopologyID)
	})
	return &Definition{Epoch: d.Epoch, Subtopologies: list}
}

// Describe returns t with sorted lists, and with the partition counts of p if p is ready.
func (t *Topology) Describe(p *Plan) *kmsg.StreamsGroupDescribeResponseGroupTopology {
	topics := func(list []kmsg.TopicInfo) []kmsg.TopicInfo {
		list = slices.SortedFunc(slices.Values(list), func(a, b kmsg.TopicInfo) int {
			return strings.Compare(a.Topic, b.Topic)
		})
		for i := range list {
			list[i].NumPartitions = cmp.Or(p.Partitions[list[i].Topic], list[i].NumPartitions)
		}
		return list
	}
	d := &kmsg.StreamsGroupDescribeResponseGroupTopology{
		Epoch:         t.Epoch,
		Subtopologies: []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{}, // not null
	}
	for _, s := range sorted(&t.Definition).Subtopologies {
		d.Subtopologies = append(d.Subtopologies,
			kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
				SubtopologyID:           s.SubtopologyID,
				SourceTopics:            slices.Sorted(slices.Values(s.SourceTopics)),
				RepartitionSinkTopics:   slices.Sorted(slices.Values(s.RepartitionSinkTopics)),
				StateChangelogTopics:    topics(s.StateChangelogTopics),
				RepartitionSourceTopics: topics(s.RepartitionSourceTopics),
			})
	}
	return d
}
