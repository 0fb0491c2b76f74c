package mirror

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/config"
)

// Records age while the source is down, but no group can read them before the promotion. Retention
// and compaction would then remove them before their readers have returned. A source that answers
// may still serve nothing, or have lost the records. So an outage lasts as long as the mirror's
// consistent point stands still.

// outageFraction is the part of a limit that an outage may use up unnamed.
const outageFraction = 10

// isStalled reports whether compaction must wait, because groups may be unable to read.
func (l *ledger) isStalled() bool {
	return l.Sample != nil && time.Since(l.Sample.Time) > maxPointLag
}

// An ageLimit is a setting by which a topic removes records, in milliseconds.
type ageLimit struct {
	name         string
	value, bound int64 // The value must not exceed the bound.
}

func ageLimits(cfg *config.Topic) (limits []ageLimit) {
	if cfg.CleanupDelete && cfg.RetentionMs >= 0 {
		limits = append(limits, ageLimit{"retention.ms", cfg.RetentionMs, math.MaxInt64})
	}
	if cfg.CleanupCompact && cfg.DeleteRetentionMs > 0 {
		limits = append(limits, ageLimit{tombstoneSetting, cfg.DeleteRetentionMs, math.MaxInt64})
	}
	if cfg.CleanupCompact && cfg.MinCompactionLagMs > 0 {
		limits = append(limits,
			ageLimit{lagSetting, cfg.MinCompactionLagMs, cfg.MaxCompactionLagMs})
	}
	return limits
}

// extendLimits makes a forced promotion add an outage to the limits of ages, and names the topics.
func (d *director) extendLimits(l *ledger, result *decision) (list notes) {
	outage := time.Since(cmp.Or(l.copiedUntil(), result.im.Mirror().Began))
	if outage <= maxPointLag {
		return nil
	}
	added := outage.Milliseconds()
	for t := range result.im.Topics() {
		if t.Internal || t.Name == cluster.MirrorSamples {
			continue
		}
		settings := result.settingsOf(t)
		var before []string
		for _, limit := range ageLimits(d.link.node.Config().Topic(settings)) {
			if added > limit.value/outageFraction && limit.value < limit.bound {
				result.set(t, limit.name, fmt.Sprint(min(limit.value+added, limit.bound)))
				before = append(before, fmt.Sprint(limit.name, "=", limit.value))
			}
		}
		if before != nil {
			list.addDetailed(t.Name, "its records have aged while the source has failed, so it "+
				"keeps them longer by that time",
				"Once they are read, set "+strings.Join(before, " ")+" again")
		}
	}
	return list
}
