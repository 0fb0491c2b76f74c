package partition

import (
	"time"

	"oncelog/config"
)

// clockSkewMillis is how far a timestamp may be ahead of the broker's clock without a warning.
const clockSkewMillis = 60_000

// futureMillis returns how far the log's largest known timestamp is ahead of now, or 0, and the
// segment that contains it.
func (f *storage) futureMillis(now time.Time) (ahead, segment int64) {
	if f.log == nil {
		return 0, 0
	}
	timestamp, segment := f.log.LargestKnownTimestamp()
	return max(0, timestamp-now.UnixMilli()), segment
}

// futureWarning suppresses repeated warnings about one partition's future timestamps.
type futureWarning struct{ logged bool }

// check warns of a timestamp that delays time-based retention. Kafka warns at every
// retention check. We warn again only after the condition has cleared.
func (w *futureWarning) check(f *storage, cfg *config.Topic, now time.Time) {
	switch ahead, segment := f.futureMillis(now); {
	case ahead == 0 || !cfg.CleanupDelete || cfg.RetentionMs < 0:
		w.logged = false
	case ahead > clockSkewMillis && !w.logged:
		w.logged = true
		f.logger().Warn(
			"segment contains future timestamp(s), making it ineligible to be deleted: "+
				"check the producers' clocks; retention.bytes or DeleteRecords can remove it",
			"segment", segment,
			"timestamp", time.UnixMilli(now.UnixMilli()+ahead).UTC().Format(time.RFC3339))
	}
}
