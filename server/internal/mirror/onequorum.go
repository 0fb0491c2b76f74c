package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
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

var (
	errTwoQuorums = errors.New("its brokers report different controllers. That is normal in an " +
		"election; otherwise the address of a broker leads to a copy of the source")
	errNoQuorum = errors.New("no broker describes its quorum")
)

type quorumState struct {
	kmsg.DescribeQuorumResponseTopicPartition
	processID string
}

// A quorumCheck decides when the director compares the controllers.
type quorumCheck struct{ passed, unanswered time.Time }

// checkOneQuorum follows each new connection. A source that cannot describe its quorum passes.
func (d *director) checkOneQuorum(ctx context.Context, l *layout) error {
	if len(l.brokers) == 1 || !d.link.source.hasDialedSince(d.quorum.passed) ||
		time.Since(d.quorum.unanswered) < quorumRetry {
		return nil
	}
	began := time.Now()
	addresses := l.addresses()
	other, silent, err := d.link.source.findOtherQuorum(ctx, addresses[0], addresses[1:],
		3*stallTimeout)
	err = errors.Join(append(slices.Collect(maps.Values(silent)), err)...)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errNoQuorum), errors.Is(err, errTooOld):
		d.quorum.unanswered = time.Now()
	case other != "", err != nil: // One controller responds to all or to none.
		return errTwoQuorums
	default:
		d.quorum.passed = began
	}
	return nil
}

// findOtherQuorum returns one of the addresses whose controller is not that of reference, or "".
// silent has the errors of the addresses that have not responded within timeout. err is that of
// reference, or errNoQuorum if none has responded.
func (s *source) findOtherQuorum(
	ctx context.Context, reference string, addresses []string, timeout time.Duration,
) (other string, silent map[string]error, err error) {
	first, err := s.describeQuorum(ctx, reference)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	states := map[string]quorumState{}
	silent = map[string]error{}
	var asking sync.WaitGroup
	for _, address := range addresses {
		asking.Go(func() {
			state, err := s.describeQuorum(limited, address)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[address] = cmp.Or(limited.Err(), err)
			} else {
				states[address] = state
			}
		})
	}
	asking.Wait()
	if err != nil && len(states) == 0 {
		return "", silent, errNoQuorum
	}
	if err != nil {
		return "", silent, err
	}
	last, err := s.describeQuorum(ctx, reference)
	for address, state := range states {
		if err == nil && (!precedes(first, state) || !precedes(state, last)) {
			other = max(other, address)
		}
	}
	return other, silent, err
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
