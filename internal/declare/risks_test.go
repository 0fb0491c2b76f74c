package declare

import (
	"strings"
	"testing"

	"oncelog/config"
)

func TestSettingsThatKeepLess(t *testing.T) {
	load := func(settings string) *config.Broker {
		cfg, _, err := config.Load(config.LoadOptions{Set: strings.Fields(settings)})
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	for _, c := range []struct{ now, next, want string }{
		{"log.retention.hours=2160", "", "log.retention.ms"},
		{"log.retention.hours=720", "log.retention.ms=2592000000 num.partitions=2", ""},
		{"", "log.retention.hours=-1", ""},
		{"log.retention.ms=-1", "log.retention.minutes=600000", "log.retention.ms"},
		{"log.disk.budget=80%", "log.disk.budget=80%", ""},
		{"log.retention.ms=-1", "log.retention.ms=9223372036854775807", "log.retention.ms"},
		{"log.disk.budget=80%", "", ""},
		{"log.cleaner.enable=false", "", "log.cleaner.enable"},
		{"", "log.cleaner.enable=false", ""},
		{"", uncleanElection + "=true", uncleanElection},
		{uncleanElection + "=true", "", ""},
		{"log.cleanup.policy=compact,delete", "log.cleanup.policy=compact", ""},
		{"log.cleaner.threads=0", "", "log.cleaner.threads"},
		{"log.cleaner.threads=4", "", ""},
		{"", "log.disk.budget=8% log.cleanup.policy=compact", "log.cleanup.policy log.disk.budget"},
	} {
		if got := strings.Join(KeepingLess(load(c.now), load(c.next)), " "); got != c.want {
			t.Errorf("from %q to %q: got %q, want %q", c.now, c.next, got, c.want)
		}
	}
}

func TestEmptyPolicyKeepsMoreThanTheDefault(t *testing.T) {
	node, _, err := config.Load(config.LoadOptions{Set: []string{defaultPolicy + "="}})
	if err != nil {
		t.Fatal(err)
	}
	before, err := LimitsOf(node).Load(nil)
	after, _ := Limits{}.Load(nil)
	if err != nil || KeepingLess(before, after) == nil {
		t.Errorf("a pod may lose its empty policy: %v", err)
	}
	s := State{NodeSettings: []map[string]string{{defaultPolicy: ""}}}
	if s.riskOfSetting(defaultPolicy, new("delete")) == "" {
		t.Error("a setting for all nodes may replace it")
	}
	from, silent := Defaults{1: "delete", 2: ""}.Replaced("cleanup.policy", "delete", []int32{1, 2})
	if from == nil || *from != "" || silent != nil {
		t.Errorf("a topic's own policy replaces %v, and %v are silent", from, silent)
	}
}
