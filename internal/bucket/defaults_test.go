package bucket

import (
	"fmt"
	"testing"

	"oncelog/config"
)

func TestRestoredTopicGetsNoOldDefaultThatKeepsLess(t *testing.T) {
	broker, _, err := config.Load(config.LoadOptions{
		Set: []string{"log.retention.ms=-1", "log.retention.bytes=1000"},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := Snapshot{Defaults: map[string]string{
		"retention.ms": "20000", "retention.bytes": "-1", "cleanup.policy": "compact,delete",
		"delete.retention.ms": "0", "segment.ms": "5",
	}}
	const want = "map[retention.bytes:-1 segment.ms:5] " +
		"[cleanup.policy=compact,delete delete.retention.ms=0 retention.ms=20000]"
	if got := fmt.Sprint(s.DifferingDefaults(broker)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
