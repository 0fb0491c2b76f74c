package config

import "testing"

func TestGroupOverridesAreCappedAndDefaultsAreTheBrokers(t *testing.T) {
	b, _, err := Load(LoadOptions{Set: []string{
		"group.consumer.heartbeat.interval.ms=6000", "group.consumer.migration.policy=UPGRADE",
		"group.streams.acceptable.recovery.lag=7",
	}})
	if err != nil {
		t.Fatal(err)
	}
	g := b.Group(map[string]string{
		"consumer.session.timeout.ms": "1", "share.delivery.count.limit": "99",
		"share.isolation.level": "read_committed", "share.record.lock.duration.ms": "x",
	})
	if c := g.Consumer; c.SessionTimeoutMs != 45000 || c.HeartbeatIntervalMs != 6000 ||
		!c.Upgrade || c.Downgrade {
		t.Errorf("consumer: %+v", c)
	}
	if s := g.Share; s.DeliveryCountLimit != 10 || !s.ReadCommitted ||
		s.RecordLockDurationMs != 30000 || s.AutoOffsetReset != "latest" {
		t.Errorf("share: %+v", s)
	}
	if s := g.Streams; s.AcceptableRecoveryLag != 7 {
		t.Errorf("streams: %+v", s)
	}
}

func TestResetAge(t *testing.T) {
	for text, want := range map[string]int64{
		"latest": -1, "by_duration:PT0S": 0, "by_duration:pt1.5s": 1500, "by_duration:PT2M": 120000,
		"by_duration:P1DT1H1M1S": 90061000, "by_duration:P99999999999999999999D": 1 << 62,
	} {
		got, ok := (&ShareGroup{AutoOffsetReset: text}).ResetAgeMs()
		if ok != (want >= 0) || ok && got != want {
			t.Errorf("%s: got %d, %v, want %d", text, got, ok, want)
		}
	}
}
