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
	if s := g.Streams; s.AcceptableRecoveryLag != 7 || s.Assignor != "sticky" {
		t.Errorf("streams: %+v", s)
	}
}
