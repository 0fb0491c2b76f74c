package mirror

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

const bucketSetting = "remote.log.storage.url"

// sourceBackups is the director's last reading of whether the source writes backups.
type sourceBackups struct {
	asked   time.Time
	written bool
}

// noteBackups names the backups if only the source has them. No broker describes its bucket as a
// setting, so this asks for Oncelog's report, once in probeInterval and in each pass of a cutover.
func (d *director) noteBackups(c *settingsCopy) {
	if d.link.node.Config().String(bucketSetting) != "" {
		return
	}
	if d.needsStable || time.Since(d.backups.asked) >= probeInterval {
		var status report.BucketStatus
		resp, err := ask[*kmsg.DescribeClusterResponse](c.ctx, d.link.source, c.layout.from,
			report.Query{Kind: report.KindBucket}.Request())
		d.backups.asked = time.Now()
		if err == nil { // Kafka has no reports.
			d.backups.written = report.Read(resp, &status) == nil && status.URL != ""
		}
	}
	if d.backups.written {
		c.found.notCopied.add("", -1, "the source's bucket, so this cluster writes no backups. "+
			`Give it one with "oncelog backup setup"`)
	}
}
