package mirror

import (
	"strings"
	"testing"
)

func TestDefaultThatKeepsMostWins(t *testing.T) {
	first := map[string]string{
		"log.retention.hours": "168", "log.retention.bytes": "-1", "log.cleanup.policy": "delete",
		"log.cleaner.delete.retention.ms": "5", cleanerSetting: "true",
	}
	second := map[string]string{
		"log.retention.hours": "1", "log.retention.minutes": "20160", "log.retention.bytes": "9",
		"log.cleanup.policy": "compact, delete", "log.cleaner.delete.retention.ms": "5",
		cleanerSetting: "false",
	}
	// The second broker is down by now.
	source := sourceDefaults(nil).with(map[int32]map[string]string{2: second}).
		with(map[int32]map[string]string{1: first})
	for name, want := range map[string]string{
		"retention.ms": "1209600000", "retention.bytes": "-1", "cleanup.policy": "delete",
	} {
		if got, uneven := source.keepingMost(name); got != want || !uneven {
			t.Errorf("%s is %q, uneven: %t", name, got, uneven)
		}
	}
	own := &nodeStates{nodes: map[int32]*answer{1: {Defaults: defaultsOf(first)}}}
	got := describeNotes(own.lowerDefaults(source))
	if strings.Count(got, "\n") != 2 || !strings.Contains(got, "retention.ms=1209600000") ||
		!strings.Contains(got, cleanerSetting) {
		t.Error(got)
	}
}
