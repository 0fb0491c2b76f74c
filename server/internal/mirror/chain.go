package mirror

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol/report"
)

// noteChain reports a source that is itself a mirror. Its partitions lag independently, so the ends
// of its logs are no state that a cluster has ever had.
func (c *settingsCopy) noteChain() {
	if !c.layout.hasSamples {
		return
	}
	var status report.Mirror
	resp, err := ask[*kmsg.DescribeClusterResponse](c.ctx, c.link.source, c.layout.from,
		report.Query{Kind: report.KindMirror}.Request())
	if err == nil {
		err = report.Read(resp, &status)
	}
	switch {
	case err == nil && status.Phase == report.MirrorPromoted: // It soon deletes the topic.
	case err == nil && status.Phase == "":
		c.found.problems.add(cluster.MirrorSamples, -1, "a mirror needs that name for itself, so "+
			"it is not copied: move its records to another topic on the source, and delete it")
	default:
		c.found.problems.add("", -1, "the source is itself a mirror, so transactions may be torn "+
			"and records missing here: promote it first, or mirror its own source instead")
	}
}
