package mirror

import (
	"fmt"
	"strconv"
	"time"

	"oncelog/cluster"
)

// Records age while the source is down, but no group can read them before the promotion. Retention
// would then remove them before their readers have returned.

const ageSetting = "retention.ms"

// extendRetention makes a forced promotion add an outage to the retention of each topic that it has
// used half of, and names the topic.
func (d *director) extendRetention(outage time.Duration, result *decision) (list notes) {
	for t := range result.im.Topics() {
		settings, _ := result.settingsOf(t)
		cfg := d.link.node.Config().Topic(settings)
		limited := cfg.CleanupDelete && cfg.RetentionMs >= 0
		if t.Internal || t.Name == cluster.MirrorSamples || !limited ||
			outage.Milliseconds() <= cfg.RetentionMs/2 {
			continue
		}
		result.set(t, ageSetting, strconv.FormatInt(cfg.RetentionMs+outage.Milliseconds(), 10))
		list.add(t.Name, -1, fmt.Sprintf("its records have aged while the source was down, so its "+
			"retention is longer by that time. Once they are read, set %s=%d again", ageSetting,
			cfg.RetentionMs))
	}
	return list
}
