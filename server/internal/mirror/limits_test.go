package mirror

import (
	"maps"
	"testing"
)

func TestEarlierLimits(t *testing.T) {
	const (
		defaults = "cleanup.policy=delete retention.ms=100 retention.bytes=-1 " +
			"min.compaction.lag.ms=0 "
		compact = "cleanup.policy=compact "
		never   = " max.compaction.lag.ms=9223372036854775807"
	)
	for _, c := range []struct{ own, source, want string }{
		{"", "retention.ms=200", ""},
		{"", "retention.ms=7", "retention.ms=100"},
		{"", "retention.ms=200 retention.bytes=5", "retention.bytes=-1"},
		{compact, "", "retention.ms=-1"},
		{compact, compact + "retention.ms=7", ""},
		{"", compact, "min.compaction.lag.ms=" + centuryMillis + never},
		{compact + "min.compaction.lag.ms=9", compact, "min.compaction.lag.ms=9" + never},
	} {
		got := earlierLimits(parseSettings(defaults+c.source), parseSettings(defaults+c.own))
		if !maps.Equal(got, parseSettings(c.want)) {
			t.Errorf("from %q to %q: %v, want %s", c.own, c.source, got, c.want)
		}
	}
}
