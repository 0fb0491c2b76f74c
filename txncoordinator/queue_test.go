package txncoordinator

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
)

// The coordinator learns of a topic only through the barrier, which fails at first.
func TestAbsentTopicIsNotDeletedBeforeBarrier(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		start := time.Now()
		s.barrier = func() error {
			if time.Since(start) < time.Minute {
				return errors.New("no controller")
			}
			s.setLeader(2, "new-0")
			return nil
		}
		s.commit("a", "gone-0", "new-0")
		time.Sleep(time.Minute - time.Second)
		s.expect("a", "PrepareCommit [gone-0 new-0]", "")
		time.Sleep(2 * maxRetryBackoff)
		s.expect("a", "CompleteCommit []", "new-0@2")
	})
}

// Markers in flight to a paused broker, and those queued behind them, follow the leader without
// any time passing.
func TestMarkersLeavePausedBroker(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.paused = 2
		s.setLeader(2, "t-0")
		for i := range 2 * maxInFlight {
			s.commit(fmt.Sprint("a", i), "t-0")
		}
		if len(s.stamps) != maxInFlight {
			t.Errorf("%d requests in flight", len(s.stamps))
		}
		s.setLeader(3, "t-0")
		time.Sleep(10 * time.Millisecond) // see coordinator.While
		for i := range 2 * maxInFlight {
			if got := s.state(fmt.Sprint("a", i)); got != "CompleteCommit []" {
				t.Error(i, got)
			}
		}
	})
}

// A request without a response is repeated in a later generation, which makes the gate reject it.
func TestRepeatedRequestOutdatesTheFirst(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.paused = 2
		s.setLeader(2, "t-0")
		s.commit("a", "t-0")
		s.mu.Lock()
		s.paused = 0
		s.mu.Unlock()
		time.Sleep(firstWait + responseGrace + minRetryBackoff)
		s.expect("a", "CompleteCommit []", "t-0@2")
		first := s.stamps[0]
		second := s.stamps[1]
		other := protocol.MarkerStamp{Node: 2, BrokerEpoch: 1}
		restarted := protocol.MarkerStamp{Node: 1, BrokerEpoch: first.BrokerEpoch + 1}
		var g Gate
		for i, step := range []struct {
			stamp protocol.MarkerStamp
			want  bool
		}{
			{first, true}, {second, true}, {second, true}, {first, false}, {other, true},
			{restarted, true}, {second, false},
		} {
			wrote := false
			if ok := g.Admit(step.stamp, func() { wrote = true }); ok != step.want || wrote != ok {
				t.Errorf("step %d: admitted %v, wrote %v", i, ok, wrote)
			}
		}
	})
}

// However many transactions wait for a stalled partition, another one waits at most for a free
// request and for that request's response.
func TestStalledPartitionDelaysNoOthers(t *testing.T) {
	runSenderTest(t, func(t *testing.T, s *senderHarness) {
		s.stalled = "slow"
		s.fail(kerr.RequestTimedOut, "slow-0")
		s.setLeader(2, "slow-0", "t-0")
		for i := range 40 {
			s.commit(fmt.Sprint("slow", i), "slow-0")
		}
		s.commit("a", "t-0")
		time.Sleep(2 * firstWait)
		s.expect("a", "CompleteCommit []", "t-0@2")
		for range 60 {
			time.Sleep(time.Second)
			s.commit("a", "t-0")
			s.expect("a", "CompleteCommit []", "t-0@2")
		}
		s.fail(nil, "slow-0")
		time.Sleep(3 * queueKey{timeouts: lastQueue}.wait())
		synctest.Wait()
		if len(s.written) != 40 {
			t.Errorf("%d markers written", len(s.written))
		}
	})
}
