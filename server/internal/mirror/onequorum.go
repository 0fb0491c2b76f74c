package mirror

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
	"oncelog/protocol/report"
)

// The addresses of only some brokers may lead to a copy of the source, which can have the same
// topics and leader epochs. But each broker forwards DescribeQuorum to its own controller, and the
// offsets and times in one controller's responses only grow. So the director asks one broker before
// and after the others, whose responses must lie in between. An idle Oncelog keeps its offsets, so
// its controller also names its process.

// quorumRetry is the pause after a source has not described its quorum.
const quorumRetry = time.Minute

var errTwoQuorums = errors.New("its brokers report different controllers. That is normal in an " +
	"election; otherwise the address of a broker leads to a copy of the source")

type quorumState struct {
	kmsg.DescribeQuorumResponseTopicPartition
	processID string
}

// A quorumCheck decides when the director compares the controllers.
type quorumCheck struct {
	passed, unanswered time.Time
	differs            bool // in the last comparison
}

// checkOneQuorum follows each new connection. A source that cannot describe its quorum passes,
// unless its controllers have differed.
func (d *director) checkOneQuorum(ctx context.Context, l *layout) error {
	if len(l.brokers) == 1 || !d.link.source.hasDialedSince(d.quorum.passed) ||
		!d.quorum.differs && time.Since(d.quorum.unanswered) < quorumRetry {
		return nil
	}
	began := time.Now()
	addresses := l.addresses()
	var mu sync.Mutex
	var states []quorumState
	for _, step := range [][]string{addresses[:1], addresses[1:], addresses[:1]} {
		err := each(step, func(address string) error {
			state, err := d.link.source.describeQuorum(ctx, address)
			mu.Lock()
			defer mu.Unlock()
			states = append(states, state)
			return err
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && d.quorum.differs {
			return errTwoQuorums
		}
		if err != nil {
			d.quorum.unanswered = time.Now()
			return nil
		}
	}
	first := states[0]
	last := states[len(states)-1]
	d.quorum.differs = slices.ContainsFunc(states,
		func(s quorumState) bool { return !precedes(first, s) || !precedes(s, last) })
	if d.quorum.differs {
		return errTwoQuorums
	}
	d.quorum.passed = began
	return nil
}

func (s *source) describeQuorum(ctx context.Context, address string) (quorumState, error) {
	req := request.DescribeQuorum()
	report.AskForProcessID(req)
	resp, err := ask[*kmsg.DescribeQuorumResponse](ctx, s, address, req)
	if err != nil {
		return quorumState{}, err
	}
	state, _, err := request.Quorum(resp,
		func(code int16, _ *string) error { return kerr.ErrorForCode(code) })
	return quorumState{state, report.ProcessIDOf(resp)}, err
}

// precedes reports whether one leader of a quorum can have responded with a, and later with b.
func precedes(a, b quorumState) bool {
	if a.LeaderID != b.LeaderID || a.LeaderEpoch != b.LeaderEpoch || a.processID != b.processID ||
		a.HighWatermark > b.HighWatermark {
		return false
	}
	for _, earlier := range slices.Concat(a.CurrentVoters, a.Observers) {
		for _, later := range slices.Concat(b.CurrentVoters, b.Observers) {
			if later.ReplicaID == earlier.ReplicaID &&
				later.ReplicaDirectoryID == earlier.ReplicaDirectoryID &&
				later.LastFetchTimestamp >= 0 &&
				later.LastFetchTimestamp < earlier.LastFetchTimestamp {
				return false
			}
		}
	}
	return true
}
