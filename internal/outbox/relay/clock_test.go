package relay

import (
	"testing"
	"time"
)

func TestRecordGetsTheBrokersTimeOnlyIfTheRelayIsFarBehind(t *testing.T) {
	const week = 7 * 24 * time.Hour
	start := time.Unix(1e9, 0)
	now := start.Add(time.Minute)
	for lead, want := range map[time.Duration]time.Duration{week: week, time.Minute: 0, -week: 0} {
		if got := (brokerClock{start.Add(lead), start}).stamp(now).Sub(now); got != want {
			t.Errorf("with brokers %v ahead, the record is %v ahead", lead, got)
		}
	}
	if got := (brokerClock{}).stamp(now); !got.Equal(now) {
		t.Errorf("without a reading, the record has %v", got)
	}
}
