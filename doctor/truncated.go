package doctor

import (
	"fmt"
	"path/filepath"

	"oncelog/protocol/report"
)

// judgeTruncated has no finding unless the directory holds committed records that a replica has
// truncated.
func judgeTruncated(v reporter, d report.HostDir) {
	if d.Truncated == 0 {
		return
	}
	where := filepath.Join(d.Path, d.FirstTruncated)
	if d.Truncated > 1 {
		where += fmt.Sprintf(" and %d more like it", d.Truncated-1)
	}
	v.add(Warning,
		"Committed records were truncated, because a new leader lacked them. They are kept in "+
			where+".",
		"Produce again what you need, and then remove each directory; "+
			"see docs/alerts.md#oncelogcommittedrecordstruncated")
}
