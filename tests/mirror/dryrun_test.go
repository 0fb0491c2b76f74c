package mirror

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// Otherwise a loop of dry runs would let no round end.
func TestDryRunWaitsForTheDirectorsRound(t *testing.T) {
	source, mirror := startPair(t)
	var held atomic.Pointer[time.Time]
	source.rewrite(func(resp kmsg.Response) {
		_, isOfPass := resp.(*kmsg.DescribeACLsResponse)
		if isOfPass && held.CompareAndSwap(nil, new(time.Now())) {
			<-t.Context().Done()
		}
	})
	testenv.WaitFor(t, timeout, "a round waits", func() bool { return held.Load() != nil })
	mirror.run("mirror promote --force --dry-run", brokertest.AnyCode)
	if waited := time.Since(*held.Load()); waited < 2*time.Second {
		t.Errorf("the dry run has ended the round after %v", waited)
	}
}
