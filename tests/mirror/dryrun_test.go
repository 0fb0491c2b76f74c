package mirror

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

func TestDryRunInEveryPassLetsTheSettingsMove(t *testing.T) {
	source, mirror := startPair(t)
	var dryRuns atomic.Int64
	source.rewrite(func(resp kmsg.Response) {
		if _, isOfPass := resp.(*kmsg.DescribeACLsResponse); !isOfPass {
			return
		}
		// A dry run that waits for the pass must not make that time out.
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		go func() {
			defer cancel()
			dryRuns.Add(1)
			_, _ = mirror.try("mirror promote --force --dry-run", brokertest.AnyCode)
		}()
		<-ctx.Done()
	})
	source.createTopics(1, "later")
	mirror.await("topic list", 0, "later")
	if dryRuns.Load() == 0 {
		t.Error("no pass has met a dry run")
	}
}
