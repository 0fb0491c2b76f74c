package mirror

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// In these tests, the source's address moves to a copy of it, while open connections stay.

// setEnd gives the topic orders another end.
func setEnd(resp kmsg.Response, end int64) {
	r, ok := resp.(*kmsg.ListOffsetsResponse)
	for i := 0; ok && i < len(r.Topics); i++ {
		if p := &r.Topics[i].Partitions[0]; r.Topics[i].Topic == "orders" && p.Offset > 0 {
			p.Offset = end
		}
	}
}

func TestIdleCopyOfTheSourceMovesNoPointAndGrantsNothing(t *testing.T) {
	source, mirror := startPair(t)
	var grants atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		setEnd(resp, 2)
		if r, ok := resp.(*kmsg.DescribeACLsResponse); ok && grants.Load() {
			grantOrders(r)
		}
	})
	mirror.awaitCutAfter(time.Now())
	source.run("produce orders <c <d", 0)
	mirror.await("mirror", 1, "orders.*no longer has what was copied below offset 4")
	grants.Store(true)
	mirror.await("mirror", brokertest.AnyCode, " 0 ACLs", "ACLs that allow more")
}

func TestCutoverComparesWithWhatTheAddressLeadsTo(t *testing.T) {
	source, mirror := startPair(t)
	source.fronts[0].divert(func(resp kmsg.Response) { setEnd(resp, 100) })
	mirror.run("mirror promote --timeout 5s", 1, "orders")
}
