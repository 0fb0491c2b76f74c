package health

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEachReplicaOfANodeHasItsState(t *testing.T) {
	both := []int32{1, 2}
	meta := &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{
		Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{
			{Partition: 5, Leader: 2, Replicas: []int32{2}, ISR: []int32{2}},
			{Partition: 4, Leader: -1, Replicas: both, ISR: []int32{1}},
			{Partition: 3, Leader: 2, Replicas: both, ISR: []int32{2}, OfflineReplicas: []int32{1}},
			{Partition: 2, Leader: 2, Replicas: both, ISR: []int32{2}},
			{Partition: 1, Leader: 2, Replicas: both, ISR: both},
			{Partition: 0, Leader: 1, Replicas: both, ISR: both},
		},
	}}}
	var got []string
	for _, r := range replicasOn(1, meta) {
		got = append(got, r.State)
	}
	if want := []string{Leading, InSync, OutOfSync, Offline, Offline}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
