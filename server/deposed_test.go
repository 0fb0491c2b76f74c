package server

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/txncoordinator"
)

// The barrier creates the topic, as if the image had been lagging.
func TestCoordinatorCatchesUpOnUnknownTopic(t *testing.T) {
	s, c := prepareTxns(t, startInMemory(t))
	p := c.mustInit("a")
	other := dial(t, s)
	missing := make(chan string, 1)
	s.node.Barrier = func(context.Context) error {
		other.createTopic(<-missing, 1)
		return nil
	}
	missing <- "u"
	equal(t, "client's add", c.add(3, "a", p, "t-0", "u-0"), "t-0=0 u-0=0")
	missing <- "v"
	equal(t, "broker's add", c.add(5, "a", p, "t-1", "v-0"), "t-1=0 v-0=0")
	missing <- "w"
	equal(t, "commit", formatCommit(do(c.client, offsetCommit(8, "g", "", -1, 5, "w", 0))), "w/0=0")
}

// A coordinator that cannot reach the controller may be deposed. It serves writes, whose commit
// proves its role, but neither fences a producer nor returns an offset.
func TestUnconfirmedCoordinatorRejectsNobody(t *testing.T) {
	s, c := prepareTxns(t, startInMemory(t))
	p := c.mustInit("a")
	newer := txncoordinator.Producer{ID: p.ID, Epoch: p.Epoch + 5}
	s.node.Barrier = func(context.Context) error { return errors.New("no controller") }
	unavailable := kerr.CoordinatorNotAvailable.Code
	equal(t, "write", c.write(12, "a", p, 0, 0), "t-0 0@0")
	equal(t, "add", c.add(3, "a", newer, "t-1"), "t-1=COORDINATOR_NOT_AVAILABLE")
	equal(t, "verification", c.write(11, "a", p, 1, 0),
		"t-1 NOT_ENOUGH_REPLICAS@-1 Unable to verify the partition "+
			"has been added to the transaction. Underlying error: COORDINATOR_NOT_AVAILABLE")
	if code, _ := c.end(5, "a", newer, true); code != unavailable {
		t.Errorf("EndTxn: %d", code)
	}
	if code := do(c.client, offsetFetchRequest(7, "g", "t")).ErrorCode; code != unavailable {
		t.Errorf("OffsetFetch: %d", code)
	}
	s.node.Barrier = func(context.Context) error { return nil }
	equal(t, "confirmed add", c.add(3, "a", newer, "t-1"), "t-1=PRODUCER_FENCED")
	if code := do(c.client, offsetFetchRequest(7, "g", "t")).ErrorCode; code != 0 {
		t.Errorf("confirmed OffsetFetch: %d", code)
	}
}

// A marker is written only at the leader epoch that its sender expects.
func TestMarkerForAnotherLeaderEpoch(t *testing.T) {
	s, c := prepareTxns(t, startInMemory(t))
	for _, topic := range []string{"t", offsetsTopic} {
		for skew, want := range map[int32]int16{0: 0, 1: kerr.NotLeaderForPartition.Code} {
			req := &kmsg.WriteTxnMarkersRequest{Version: 2}
			req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
					{Topic: topic, Partitions: []int32{0}},
				},
			}}
			protocol.PutMarkerEpochs(&req.Markers[0].Topics[0], func(topic string, p int32) int32 {
				_, epoch := s.node.LeaderOf(topic, p)
				return epoch + skew
			})
			if got := do(c.client, req).Markers[0].Topics[0].Partitions[0].ErrorCode; got != want {
				t.Errorf("%s, epoch off by %d: %d, want %d", topic, skew, got, want)
			}
		}
	}
}
