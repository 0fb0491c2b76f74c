package dataapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/server/internal/handler"
)

// A produceIndex detects duplicate topics and partitions in a request. It uses maps for large
// requests and linear scans for small ones.
type produceIndex struct {
	req    *kmsg.ProduceRequest
	total  int                      // number of partitions
	topics map[handler.TopicKey]int // position in the response; nil for a small request
	last   map[[2]int32][2]int32    // {topic position, partition} to its last request entry
}

func newProduceIndex(req *kmsg.ProduceRequest) produceIndex {
	const small = 32
	idx := produceIndex{req: req}
	for i := range req.Topics {
		idx.total += len(req.Topics[i].Partitions)
	}
	if idx.total+len(req.Topics) <= small {
		return idx
	}
	idx.topics = make(map[handler.TopicKey]int, len(req.Topics))
	idx.last = make(map[[2]int32][2]int32, idx.total)
	for i := range req.Topics {
		t := &req.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		key := handler.TopicKey{Name: t.Topic, ID: t.TopicID}
		at, ok := idx.topics[key]
		if !ok {
			at = len(idx.topics)
			idx.topics[key] = at
		}
		for j := range t.Partitions {
			idx.last[[2]int32{int32(at), t.Partitions[j].Partition}] = [2]int32{int32(i), int32(j)}
		}
	}
	return idx
}

// topic returns the position of t in resp, and appends it if it is new.
func (idx *produceIndex) topic(resp *kmsg.ProduceResponse, t *kmsg.ProduceRequestTopic) int {
	if idx.topics != nil {
		if at := idx.topics[handler.TopicKey{Name: t.Topic, ID: t.TopicID}]; at < len(resp.Topics) {
			return at
		}
	} else {
		for at := range resp.Topics {
			if rt := &resp.Topics[at]; rt.Topic == t.Topic && rt.TopicID == t.TopicID {
				return at
			}
		}
	}
	rt := kmsg.ProduceResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
	rt.Partitions = make([]kmsg.ProduceResponseTopicPartition, 0, len(t.Partitions))
	resp.Topics = append(resp.Topics, rt)
	return len(resp.Topics) - 1
}

// isLast reports whether req.Topics[i].Partitions[j] is the last entry for its partition. at is the
// topic's position in the response.
func (idx *produceIndex) isLast(at, i, j int) bool {
	t := &idx.req.Topics[i]
	index := t.Partitions[j].Partition
	if idx.last != nil {
		return idx.last[[2]int32{int32(at), index}] == [2]int32{int32(i), int32(j)}
	}
	for ; i < len(idx.req.Topics); i, j = i+1, -1 {
		other := &idx.req.Topics[i]
		if other.Topic != t.Topic || other.TopicID != t.TopicID {
			continue
		}
		for k := j + 1; k < len(other.Partitions); k++ {
			if other.Partitions[k].Partition == index {
				return false
			}
		}
	}
	return true
}
