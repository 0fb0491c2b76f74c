package survey

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A fakeQuorum has the voter 1, the controller 2, the broker 3 and the silent controller 4. It
// answers AddRaftVoter with its codes in turn, repeats the last, and adds node 2 with applies.
type fakeQuorum struct {
	codes   []*kerr.Error
	applies *kerr.Error
	added   bool
}

func (f *fakeQuorum) Request(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
	if add, ok := req.(*kmsg.AddRaftVoterRequest); ok {
		code := f.codes[0]
		if len(f.codes) > 1 {
			f.codes = f.codes[1:]
		}
		f.added = code == f.applies && add.VoterDirectoryID == [16]byte{2}
		return &kmsg.AddRaftVoterResponse{ErrorCode: code.Code}, nil
	}
	type replicas = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	all := replicas{
		{ReplicaID: 1, ReplicaDirectoryID: [16]byte{1}, LastFetchTimestamp: 60_000},
		{ReplicaID: 2, ReplicaDirectoryID: [16]byte{2}, LastFetchTimestamp: 60_000},
		{ReplicaID: 2, ReplicaDirectoryID: [16]byte{9}, LastFetchTimestamp: 1}, // its old disk
		{ReplicaID: 3, LastFetchTimestamp: 60_000}, {ReplicaID: 4, LastFetchTimestamp: 1},
	}
	voters := 1
	if f.added {
		voters = 2
	}
	at := make([]kmsg.DescribeQuorumResponseNodeListener, 1)
	return &kmsg.DescribeQuorumResponse{
		Nodes: []kmsg.DescribeQuorumResponseNode{
			{NodeID: 2, Listeners: at}, {NodeID: 4, Listeners: at},
		},
		Topics: []kmsg.DescribeQuorumResponseTopic{{
			Partitions: []kmsg.DescribeQuorumResponseTopicPartition{
				{LeaderID: 1, CurrentVoters: all[:voters], Observers: all[voters:]},
			},
		}},
	}, nil
}

func TestAddVoterRetriesOnlyWhatMayPass(t *testing.T) {
	type codes = []*kerr.Error
	lagging, deposed, raced := kerr.RequestTimedOut, kerr.NotLeaderForPartition, kerr.DuplicateVoter
	for _, c := range []struct {
		id   int32
		fake fakeQuorum
		want string
	}{
		{2, fakeQuorum{codes: codes{lagging, deposed}, applies: deposed}, "[1 2] <nil>"},
		{2, fakeQuorum{codes: codes{raced}, applies: raced}, "[1 2] <nil>"},
		{2, fakeQuorum{codes: codes{raced}}, "[1] DUPLICATE_VOTER"},
		{2, fakeQuorum{codes: codes{lagging}}, "[1] REQUEST_TIMED_OUT"},
		{2, fakeQuorum{codes: codes{kerr.InvalidRequest, lagging}}, "INVALID_REQUEST"},
		{3, fakeQuorum{}, "not known as a controller"},
		{4, fakeQuorum{}, "does not hear from node 4"},
		{5, fakeQuorum{}, "no node 5"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			q, err := AddVoter(ctx, &c.fake, c.id)
			if got := fmt.Sprint(q.Voters(), err); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestAQuorumIsDynamicDespiteADeadStaticVoter(t *testing.T) {
	q := Quorum{Members: []QuorumMember{{Voter: true}, {Voter: true}, {Directory: [16]byte{3}}}}
	if q.Dynamic() {
		t.Error("an observer's directory ID has made the quorum dynamic")
	}
	if q.Members[0].Directory[0] = 1; !q.Dynamic() {
		t.Error("a voter without a directory ID keeps the quorum static")
	}
}
