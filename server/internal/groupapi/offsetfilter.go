package groupapi

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// An offsetFilter removes unknown topics and partitions from an OffsetCommit, TxnOffsetCommit or
// OffsetDelete request before the coordinator sees it. It collects their results, which come first
// in the response. P and R are the API's partition types in the request and in the response.
type offsetFilter[P, R any] struct {
	index     handler.TopicIndex
	partition func(P) int32
	reject    func(partition int32, code int16) R

	topics []topicResults[R]
}

type topicResults[R any] struct {
	handler.TopicKey
	partitions []R
}

// keep filters the partitions of one topic in place. It returns the topic's name and ID, and the
// partitions that exist.
func (f *offsetFilter[P, R]) keep(
	im *cluster.Image, name string, id [16]byte, partitions []P,
) (string, [16]byte, []P) {
	var topic *cluster.Topic
	code := kerr.UnknownTopicOrPartition.Code
	if !f.index.ByID {
		topic = im.Topic(name)
	} else {
		topic = im.TopicByID(id)
		if topic == nil {
			code = kerr.UnknownTopicID.Code
		}
	}
	kept := partitions[:0]
	for _, p := range partitions {
		if index := f.partition(p); handler.HasPartition(topic, index) {
			kept = append(kept, p)
		} else {
			f.add(name, id, f.reject(index, code))
		}
	}
	if topic == nil {
		f.add(name, id) // an unknown topic is listed even without partitions
		return name, id, nil
	}
	return topic.Name, topic.ID, kept
}

// add appends results to those of their topic.
func (f *offsetFilter[P, R]) add(name string, id [16]byte, results ...R) {
	at, found := f.index.Position(name, id, len(f.topics))
	if !found {
		f.topics = append(f.topics, topicResults[R]{TopicKey: handler.TopicKey{Name: name, ID: id}})
	}
	f.topics[at].partitions = append(f.topics[at].partitions, results...)
}

// The kmsg types of OffsetCommit and TxnOffsetCommit have these underlying types in common.
type (
	commitTopic[P any] = struct {
		Topic       string
		TopicID     [16]byte
		Partitions  []P
		UnknownTags kmsg.Tags
	}
	commitResult = struct {
		Partition   int32
		ErrorCode   int16
		UnknownTags kmsg.Tags
	}
)

// filterCommit removes unknown partitions from the topics of a commit request. It returns a
// function that adds their errors to the topics of the coordinator's response.
func filterCommit[Out ~commitTopic[R], In ~commitTopic[P], R ~commitResult, P any](
	n *handler.Node, r *network.Request, byID bool, topics *[]In, partition func(P) int32,
) func([]Out) []Out {
	im := n.ImageWith(r, func(im *cluster.Image) bool {
		return !slices.ContainsFunc(*topics, func(topic In) bool {
			t := commitTopic[P](topic)
			known := cmp.Or(im.Topic(t.Topic), im.TopicByID(t.TopicID))
			return slices.ContainsFunc(t.Partitions, func(p P) bool {
				return !handler.HasPartition(known, partition(p))
			})
		})
	})
	f := offsetFilter[P, R]{
		index:     handler.TopicIndex{ByID: byID},
		partition: partition,
		reject:    func(p int32, code int16) R { return R{Partition: p, ErrorCode: code} },
	}
	kept := (*topics)[:0]
	for _, topic := range *topics {
		t := commitTopic[P](topic)
		t.Topic, t.TopicID, t.Partitions = f.keep(im, t.Topic, t.TopicID, t.Partitions)
		if len(t.Partitions) > 0 {
			kept = append(kept, t)
		}
	}
	*topics = kept
	return func(results []Out) (merged []Out) {
		if len(f.topics) == 0 {
			return results
		}
		for _, topic := range results {
			t := commitTopic[R](topic)
			f.add(t.Topic, t.TopicID, t.Partitions...)
		}
		for _, t := range f.topics {
			merged = append(merged, Out{Topic: t.Name, TopicID: t.ID, Partitions: t.partitions})
		}
		return merged
	}
}
