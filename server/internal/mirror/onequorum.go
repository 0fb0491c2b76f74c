package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

const (
	// quorumRetry is the pause after a source has not described its quorum.
	quorumRetry = time.Minute
	// otherTimeout is how long a cutover waits for an address that is no broker's.
	otherTimeout = 2 * time.Second
	maxFormer    = 64
)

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

// whereabouts are the source's addresses. The ledger has them for the next director, whose
// bootstrap address may lead to a copy.
type whereabouts struct {
	Bootstrap []string `json:",omitempty"`
	Brokers   []string `json:",omitempty"`
	Former    []string `json:",omitempty"` // of earlier brokers, the latest first
}

// with returns the whereabouts after a layout has listed these brokers.
func (w whereabouts) with(brokers []string) whereabouts {
	former := slices.DeleteFunc(slices.Concat(w.Brokers, w.Former),
		func(address string) bool { return slices.Contains(brokers, address) })
	return whereabouts{w.Bootstrap, brokers, former[:min(len(former), maxFormer)]}
}

// from returns the whereabouts for a director with a login. An operator who has changed the
// bootstrap addresses wants the mirror to go where they lead.
func (w whereabouts) from(bootstrap []string) whereabouts {
	if !slices.Equal(w.Bootstrap, bootstrap) {
		w = w.with(nil)
		w.Bootstrap = bootstrap
	}
	return w
}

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
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errNoQuorum), errors.Is(cmp.Or(err, silent), errTooOld):
		d.quorum.unanswered = time.Now()
	case other != "", err != nil, silent != nil: // One controller responds to all or to none.
		return errTwoQuorums
	default:
		d.quorum.passed = began
	}
	return nil
}

// checkNoCopy returns an error if a bootstrap address or a former broker's leads to a copy of the
// source. Clients may write to either, and the mirror has only the records of one.
func (d *director) checkNoCopy(ctx context.Context, l *layout) error {
	login, err := d.link.source.currentLogin()
	if err != nil {
		return err
	}
	addresses := l.addresses()
	others := slices.Concat(login.bootstrap, d.where.Brokers, d.where.Former)
	others = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(others))),
		func(address string) bool { return slices.Contains(addresses, address) })
	if len(others) == 0 {
		return nil
	}
	other, _, err := d.link.source.findOtherQuorum(ctx, addresses[0], others, otherTimeout)
	if other != "" {
		return fmt.Errorf("%s and %s have its cluster id but different controllers, so one is a "+
			"copy of the other: stop the one that you do not want", addresses[0], other)
	}
	if errors.Is(err, errNoQuorum) {
		return ctx.Err()
	}
	return err
}

// findOtherQuorum returns one of the addresses whose controller is not that of reference, or "".
// silent is the error of an address that has not responded within timeout. err is that of
// reference, or errNoQuorum if none has responded.
func (s *source) findOtherQuorum(
	ctx context.Context, reference string, addresses []string, timeout time.Duration,
) (other string, silent, err error) {
	first, err := s.describeQuorum(ctx, reference)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	states := map[string]quorumState{}
	silent = each(addresses, func(address string) error {
		state, err := s.describeQuorum(limited, address)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			states[address] = state
		}
		return err
	})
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
