package partition

import (
	"testing"

	"oncelog/internal/vfs"
)

// The controller may accept the proposal after the copy has become the leader.
func TestMovedLeaderWaitsForAProposedFollower(t *testing.T) {
	d := openTwoDirs(t, vfs.NewMem(), 7)
	defer d.Close()
	p := createIn(t, d, 0)
	state := Assignment{LeaderEpoch: 1, PartitionEpoch: 4, Replicas: []int32{1, 2}, ISR: []int32{1}}
	must(t, p.Leader().Assign(state, start))
	_, err := p.Leader().Fetched(Progress{Replica: 2, LeaderEpoch: 1, Now: start})
	must(t, err)
	if proposal, _ := p.Leader().Admit(2, start); proposal == nil {
		t.Fatal("no proposal")
	}
	moved, err := d.Move(t.Context(), p, d.IDs()[1], start)
	must(t, err)
	leader := moved.Leader()
	must(t, leader.Assign(state, start))
	batch := batchesAt(t, 0, 0)
	_, err = moved.Append(AppendRequest{Batch: batch, Acks: 1, ExpectEpoch: -1, Now: start})
	must(t, err)
	if o := moved.Offsets(); o.HW != 0 || !leader.Unsettled() {
		t.Fatalf("committed without the follower: %+v", o)
	}
	leader.Adopt(leader.Reaffirm(nil), 5, state.ISR)
	if o := moved.Offsets(); o.HW != o.End || leader.Unsettled() {
		t.Errorf("after the partition epoch has risen: %+v", o)
	}
}
