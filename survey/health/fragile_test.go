package health

import (
	"strings"
	"testing"

	"oncelog/protocol/report"
)

func TestFragileInternalTopics(t *testing.T) {
	for _, c := range []struct {
		replicas, minimum int
		internal          bool
		moving            int // by the balancer
		want              string
	}{
		{3, 2, true, 0, ""},
		{2, 1, true, 0, ""},
		{3, 0, true, 0, ""}, // The user may not read the minimum.
		{3, 1, false, 0, ""},
		{3, 1, true, 1, ""},
		{3, 1, true, 0, "single-copy"},
		{1, 1, true, 0, "single-replica"},
		{3, 3, true, 0, "min-isr"},
	} {
		s := threeNodes()
		replicas := ids(1, 2, 3)[:c.replicas]
		s.add(partitionState{LeaderID: 1, Replicas: replicas, ISR: replicas})
		s.minISR["t"] = c.minimum
		s.internalTopics = map[string]bool{"t": c.internal}
		s.management = report.Management{Managed: true, Moving: c.moving}
		status := s.diagnose()
		var reasons []string
		for _, w := range status.Warnings {
			reasons = append(reasons, w.Reason)
		}
		if strings.Join(reasons, " ") != c.want || !status.Healthy {
			t.Errorf("%+v: %v, healthy: %v", c, reasons, status.Healthy)
		}
	}
}
