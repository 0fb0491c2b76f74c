package partition

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
)

// A leaderRig is node 1 as the leader of replicas 1, 2 and 3, with a clock of its own.
type leaderRig struct {
	Leader
	t   testing.TB
	now time.Time
}

func newLeaderRig(t testing.TB, isr []int32, overrides ...string) *leaderRig {
	r := &leaderRig{open(t, vfs.NewMem(), topicConfig(t, overrides...)).lead().Leader(), t, start}
	r.assign(1, 0, isr...)
	return r
}

func (r *leaderRig) assign(leaderEpoch, partitionEpoch int32, isr ...int32) {
	r.t.Helper()
	must(r.t, r.Assign(Assignment{leaderEpoch, partitionEpoch, []int32{1, 2, 3}, isr, 0}, r.now))
}

// produce appends n records with acks=1 and returns the wait for their commit.
func (r *leaderRig) produce(n int) Wait {
	r.t.Helper()
	req := spec{n: n}.request(r.t)
	req.Acks = 1
	a, err := r.p.Append(req)
	must(r.t, err)
	return Wait{LeaderEpoch: a.LeaderEpoch, Offset: a.LastOffset + 1}
}

func (r *leaderRig) fetch(replica int32, offset int64) Standing {
	r.t.Helper()
	standing, err := r.Fetched(Progress{
		Replica: replica, BrokerEpoch: 10 * int64(replica), Offset: offset, Now: r.now,
		LeaderEpoch: r.p.Offsets().LeaderEpoch,
	})
	must(r.t, err)
	return standing
}

func (r *leaderRig) wantHW(want int64) {
	r.t.Helper()
	if hw := r.p.Offsets().HW; hw != want {
		r.t.Fatalf("high watermark %d, want %d", hw, want)
	}
}

func (r *leaderRig) wantProposal(got *Proposal, want string) {
	r.t.Helper()
	text := ""
	if got != nil {
		text = fmt.Sprint(got.ISR)
	}
	if text != want {
		r.t.Fatalf("proposal %q, want %q", text, want)
	}
}

func TestHighWatermarkIsTheLowestEndInTheISR(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2, 3}, "min.insync.replicas", "2")
	r.produce(5)
	r.fetch(2, 5)
	r.wantHW(0)
	r.fetch(3, 3)
	r.wantHW(3)
	r.fetch(3, 1)
	r.wantHW(3)
	r.assign(1, 1, 1, 2)
	r.wantHW(5)

	r.assign(1, 2, 1) // below the minimum
	r.produce(1)
	r.fetch(2, 6)
	r.wantHW(5)
	_, err := produce(t, r.p, spec{})
	wantCode(t, err, kerr.NotEnoughReplicas)
	proposal, _ := r.Admit(2, r.now)
	r.wantHW(5)
	r.Adopt(proposal, 3, []int32{1, 2})
	r.wantHW(6)
}

func TestHighWatermarkWaitsForTheLeadersOwnSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t, []int32{1, 2}, "flush.messages", "1")
		synctest.Wait()
		r.p.syncs.state.CompareAndSwap(syncIdle, syncRunning) // as if a sync were running
		r.produce(1)
		r.fetch(2, 1)
		r.wantHW(0)
		r.p.syncs.run()
		r.wantHW(1)
	})
}

func TestHighWatermarkCoversTheMaximalISR(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2})
	if r.fetch(3, 0) != Candidate {
		t.Fatal("a follower at the log end is no candidate")
	}
	proposal, _ := r.Admit(3, r.now)
	r.wantProposal(proposal, "[{1 -1} {2 -1} {3 30}]")
	r.produce(1)
	r.fetch(2, 1)
	r.wantHW(0)
	r.assign(1, 0, 1, 2) // not newer
	reaffirmed := r.Reaffirm(proposal)
	r.wantProposal(reaffirmed, "[{1 -1} {2 20}]")
	r.Adopt(proposal, 1, []int32{1, 2}) // not pending
	r.wantHW(0)
	r.Adopt(reaffirmed, 1, []int32{1, 2})
	r.wantHW(1)

	r.produce(1)
	r.Shrink(r.now, time.Minute)
	proposal = r.Shrink(r.now.Add(time.Minute), time.Minute)
	r.wantProposal(proposal, "[{1 -1}]")
	r.wantHW(1)
	r.Adopt(proposal, 2, []int32{1})
	r.wantHW(2)
	r.assign(1, 1, 1, 2) // the image lags behind the answer
	r.produce(1)
	r.wantHW(3)
}

// The leader alone commits each append at once, so the follower never sees the high watermark.
func TestFollowerJoinsUnderConstantLoad(t *testing.T) {
	r := newLeaderRig(t, []int32{1})
	r.produce(1)
	if r.fetch(2, 0) != Behind {
		t.Fatal("a candidate after its first fetch")
	}
	for range 2 {
		end := r.produce(1).Offset
		if r.fetch(2, end-1) != Candidate {
			t.Fatal("a follower that keeps pace is no candidate")
		}
		if proposal, held := r.Admit(2, r.now); proposal != nil || !held {
			t.Fatal(proposal, held)
		}
		r.Release(2)
	}
	r.Admit(2, r.now)
	r.produce(1)
	r.wantHW(3)
	r.Release(2)
	r.wantHW(4)
	r.Admit(2, r.now)
	r.produce(1)
	r.fetch(2, 4)
	proposal, _ := r.Admit(2, r.now)
	r.wantProposal(proposal, "[{1 -1} {2 20}]")
}

func TestFollowerJoinsOnlyWithTheRecordsOfEarlierEpochs(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2})
	r.produce(3)
	r.assign(2, 1, 1, 2)
	r.fetch(3, 2)
	proposal, _ := r.Admit(3, r.now)
	r.wantProposal(proposal, "")
	r.fetch(3, 3)
	proposal, _ = r.Admit(3, r.now)
	r.wantProposal(proposal, "[{1 -1} {2 -1} {3 30}]")
}

func TestOnlyFollowersThatStayBehindLag(t *testing.T) {
	const maxLag = 30 * time.Second
	r := newLeaderRig(t, []int32{1, 2, 3})
	scan := func(after time.Duration, want string) {
		t.Helper()
		r.now = r.now.Add(after)
		r.wantProposal(r.Shrink(r.now, maxLag), want)
	}
	r.fetch(2, 0)
	r.fetch(3, 0)
	scan(time.Hour, "") // idle, without a report
	r.produce(1)
	scan(time.Millisecond, "")
	for i := range int64(10) { // always one fetch behind
		r.fetch(2, i)
		r.fetch(3, i)
		r.produce(1)
		scan(maxLag/4, "")
	}
	r.fetch(2, 11)
	r.fetch(3, 9) // it fetches, but does not advance
	scan(maxLag/2, "[{1 -1} {2 20}]")
	scan(maxLag, "") // one proposal at a time
}

func TestStaleProgressIsRejected(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2})
	r.fetch(2, 0)
	r.produce(1)
	for _, stale := range []Progress{
		{Replica: 2, BrokerEpoch: 19, LeaderEpoch: 1},
		{Replica: 2, BrokerEpoch: 20, LeaderEpoch: 0},
		{Replica: 4, BrokerEpoch: 20, LeaderEpoch: 1},
	} {
		stale.Offset = 1
		_, err := r.Fetched(stale)
		wantCode(t, err, kerr.NotLeaderForPartition)
	}
	r.wantHW(0)
}

// The followers may have followed another leader in between, but this log is intact.
func TestNewEpochOfTheSameLeaderKeepsWaitsAndForgetsProgress(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2, 3})
	w := r.produce(1)
	r.fetch(2, 1)
	r.assign(3, 2, 1, 2, 3)
	r.fetch(3, 1)
	r.wantHW(0)
	_, err := r.p.OffsetFor(LatestTimestamp, ReadUncommitted, -1)
	wantCode(t, err, kerr.OffsetNotAvailable)
	r.fetch(2, 1)
	must(t, r.Await(t.Context(), w))
	if f, err := r.p.OffsetFor(LatestTimestamp, ReadUncommitted, -1); err != nil || f.Offset != 1 {
		t.Error(f, err)
	}
}

func TestWaitIsBoundToTheTermOfItsAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t, []int32{1, 2})
		committed := r.produce(1)
		lost := r.produce(1)
		r.fetch(2, 1)
		blocked := make(chan error)
		go func() { blocked <- r.Await(t.Context(), lost) }()
		synctest.Wait()
		must(t, r.p.Follow(2))
		r.assign(3, 2, 1)
		r.wantHW(2)
		wantCode(t, <-blocked, kerr.NotLeaderForPartition)
		wantCode(t, r.Await(t.Context(), lost), kerr.NotLeaderForPartition)
		if r.Reached(lost) || !r.Reached(committed) {
			t.Error("the outcomes are not those at the end of the term")
		}
	})
}

func TestWaitTimesOutAndReusesItsWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t, []int32{1, 2})
		w := r.produce(1)
		allocs := testing.AllocsPerRun(10, func() {
			w.Deadline = time.Now().Add(time.Microsecond)
			if err := r.Await(t.Context(), w); !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
		})
		if allocs > 0 && !testenv.Race {
			t.Errorf("%v allocations per wait", allocs)
		}
	})
}

func TestConsumersAreNotWokenByUncommittedRecords(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2})
	w := NewWaiter()
	r.p.WatchCommitted(w)
	r.produce(1)
	r.fetch(2, 0)
	if len(w) != 0 {
		t.Error("woken by an append")
	}
	r.fetch(2, 1)
	if len(w) != 1 {
		t.Error("not woken by the high watermark")
	}
}

func TestReadResultNoticesATruncation(t *testing.T) {
	r := newLeaderRig(t, []int32{1, 2})
	r.produce(1)
	res, err := r.p.Read(ReadRequest{
		MinOne: true, Isolation: ReadLogEnd, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
	})
	must(t, err)
	defer res.Slice.Release()
	r.produce(1)
	if res.Truncated() {
		t.Error("truncated by an append")
	}
	_, err = r.p.log.TruncateTo(0, r.now)
	must(t, err)
	if !res.Truncated() {
		t.Error("the truncation went unnoticed")
	}
}
