package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestResponsesOfOneControllerOnlyGrow(t *testing.T) {
	state := func(hw, fetched int64) (s quorumState) {
		s.HighWatermark = hw
		s.Observers = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{
			{ReplicaID: 2, LastFetchTimestamp: fetched},
		}
		return s
	}
	for _, c := range []struct {
		hw, fetched int64
		want        bool
	}{{5, 100, true}, {6, 101, true}, {5, -1, true}, {4, 100, false}, {5, 99, false}} {
		if got := precedes(state(5, 100), state(c.hw, c.fetched)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestNodeFollowsTheDirectorToOtherBrokers(t *testing.T) {
	s := &source{addresses: []string{"a:1", "b:1"}}
	if s.follow(nil) || s.follow([]string{"b:1", "c:1"}) || len(s.addresses) != 2 {
		t.Errorf("the node has left its cluster for %v", s.addresses)
	}
	if !s.follow([]string{"copy:1"}) || s.addresses[0] != "copy:1" {
		t.Errorf("the node stays with %v", s.addresses)
	}
}
