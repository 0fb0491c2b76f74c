package survey

import (
	"context"
	"fmt"
	"io"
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
	lagging := kerr.RequestTimedOut
	deposed := kerr.NotLeaderForPartition
	raced := kerr.DuplicateVoter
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

// An upgradedQuorum has the voters 1 to 3. It refuses the first RemoveRaftVoter request with its
// code, and calls change meanwhile. A later request removes node 3.
type upgradedQuorum struct {
	code     *kerr.Error
	change   func(*upgradedQuorum)
	ids      [3]byte // of the directories
	down     error
	requests int
}

func (u *upgradedQuorum) Request(
	_ context.Context, _ int32, req kmsg.Request,
) (kmsg.Response, error) {
	if remove, ok := req.(*kmsg.RemoveRaftVoterRequest); ok {
		u.requests++
		if u.requests > 1 && remove.VoterDirectoryID == [16]byte{u.ids[2]} {
			return &kmsg.RemoveRaftVoterResponse{}, nil
		}
		u.change(u)
		u.requests = 1
		return &kmsg.RemoveRaftVoterResponse{ErrorCode: u.code.Code}, nil
	}
	p := kmsg.DescribeQuorumResponseTopicPartition{LeaderID: 1}
	for i, id := range u.ids {
		if i < 2 || u.requests < 2 {
			p.CurrentVoters = append(p.CurrentVoters,
				kmsg.DescribeQuorumResponseTopicPartitionReplicaState{
					ReplicaID: int32(i + 1), ReplicaDirectoryID: [16]byte{id},
				})
		}
	}
	return &kmsg.DescribeQuorumResponse{Topics: []kmsg.DescribeQuorumResponseTopic{
		{Partitions: []kmsg.DescribeQuorumResponseTopicPartition{p}},
	}}, u.down
}

func TestRemoveVoterRetriesIfTheMembersHaveChanged(t *testing.T) {
	learn := func(id byte) func(*upgradedQuorum) {
		return func(u *upgradedQuorum) { u.ids[id-1] = id }
	}
	stop := func(u *upgradedQuorum) { u.down = io.EOF }
	for _, c := range []struct {
		fake upgradedQuorum
		want string
	}{
		{upgradedQuorum{code: kerr.InvalidRequest, change: learn(3)}, "[1 2] <nil>"},
		{upgradedQuorum{code: kerr.VoterNotFound, change: learn(3)}, "[1 2] <nil>"},
		{upgradedQuorum{code: kerr.InvalidRequest, change: learn(2)}, "[1 2] <nil>"},
		{upgradedQuorum{code: kerr.InvalidRequest, change: learn(1)}, "[1 2 3] INVALID_REQUEST"},
		{upgradedQuorum{code: kerr.InvalidRequest, change: stop}, "[] INVALID_REQUEST"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c.fake.ids[0] = 1
			q, err := RemoveVoter(ctx, &c.fake, 3)
			if got := fmt.Sprint(q.Voters(), err); !strings.HasPrefix(got, c.want) {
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
	q.Members[0].Directory[0] = 1
	if !q.Dynamic() {
		t.Error("a voter without a directory ID keeps the quorum static")
	}
}
