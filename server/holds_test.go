package server

import (
	"context"
	"strings"
	"testing"

	"oncelog/config"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

func TestHeldNodeServesOnlyAdmin(t *testing.T) {
	hold := make(chan struct{})
	users := strings.Replace(plainUsers("secret"), "user_bob", "user_admin=secret user_bob", 1)
	s := startServerWith(t, Options{Holds: Holds{Clients: hold}, Config: testConfig(t, t.TempDir(),
		withLogin(t, "SASL_PLAINTEXT", users, "http.security.protocol=SASL_PLAINTEXT",
			"http.listener=127.0.0.1:0")...)})
	admitsOverHTTP := func(user string) bool {
		ok, _ := s.HTTPSecurity().Authenticate(t.Context(), user, "secret")
		return ok
	}
	// A refused login would be fatal for many clients.
	dial(t, s).play("plain=0 alice0=0 cluster .")
	dial(t, s).play("plain=0 admin=0 cluster=0")
	if admitsOverHTTP("alice") || !admitsOverHTTP("admin") {
		t.Error("the HTTP port does not admit exactly admin")
	}
	idle := dial(t, s)
	idle.play("plain=0 alice0=0")
	close(hold)
	waitFor(t, "the HTTP port admits all", func() bool { return admitsOverHTTP("alice") })
	dial(t, s).play("plain=0 alice0=0 cluster=0")
	idle.play("cluster .")
}

func TestHeldCleanupDeletesNothing(t *testing.T) {
	hold := make(chan struct{})
	s := startServerWith(t, Options{Holds: Holds{Cleanup: hold}, Config: testConfig(t, t.TempDir(),
		"log.initial.task.delay.ms=0", "log.retention.check.interval.ms=1")})
	c := dial(t, s)
	c.createTopic("t", 1, "retention.ms=1", "retention.bytes=1", "cleanup.policy=compact,delete")
	c.produce("t", 0, batchOf(t, protocol.BatchSpec{
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, BaseTimestamp: 1,
	}, 1, 1))
	p := s.replicas.Get("t", 0)
	if cfg := p.Config(); cfg.RetentionMs != -1 || cfg.RetentionBytes != -1 ||
		cfg.MinCompactionLagMs == 0 {
		t.Errorf("the replica has %+v", cfg)
	}
	if !s.postponesOffsetExpiry() {
		t.Error("offsets expire")
	}
	close(hold)
	waitFor(t, "retention deletes the record", func() bool {
		return do(c, fetchRequest(12, "t", 1, 0)).Topics[0].Partitions[0].LogStartOffset == 1
	})
}

func TestCleanupWaitsForSettingsThatNeedARestart(t *testing.T) {
	s := startServerWith(t, Options{
		Config: testConfig(t, t.TempDir(), "offsets.retention.minutes=10"),
		Process: &Process{
			Installed: func(context.Context) string { return "" },
			Load: func(values map[string]string) (*config.Broker, error) {
				return testConfig(t, t.TempDir()), nil
			},
		},
	})
	for _, c := range []struct {
		minutes string
		want    bool
	}{{"20", true}, {"5", false}} {
		change := report.SettingsChange{Set: map[string]string{offsetsRetention: c.minutes}}
		_, err := s.upkeep.Change(t.Context(), nil, change)
		if got := s.postponesOffsetExpiry(); got != c.want || err != nil {
			t.Errorf("with %s minutes, the expiry is postponed: %t, %v", c.minutes, got, err)
		}
	}
	dial(t, s).createTopic("t", 1)
	change := report.SettingsChange{Set: map[string]string{"log.cleaner.enable": "false"}}
	if _, err := s.upkeep.Change(t.Context(), nil, change); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the topic is not compacted",
		func() bool { return s.replicas.Get("t", 0).Config().MinCompactionLagMs > 0 })
}
