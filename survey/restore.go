package survey

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// RestoreTopic begins the restore of a topic from the cluster's bucket. [DescribeBucket] shows how
// it goes on.
func RestoreTopic(
	ctx context.Context, c Cluster, req report.RestoreRequest,
) (r report.TopicRestore, err error) {
	err = command(ctx, c, report.Command{Op: report.OpRestore, Restore: req}, &r)
	if err != nil && strings.HasPrefix(err.Error(), "This is a single node") {
		// A single node of v0.5.0 gives that answer to every command that it does not know.
		err = errors.New("the broker runs an earlier release, which cannot restore a topic: " +
			"upgrade it")
	}
	return r, err
}

// RestoreSummary returns a sentence for each topic that is being restored.
func RestoreSummary(b *report.BucketStatus) (lines []string) {
	for _, r := range b.Restores {
		if r.Phase != report.Restored {
			lines = append(lines, fmt.Sprintf("The topic %s is being restored: %s of %s. Its "+
				"clients wait for that.", r.Topic, prose.Bytes(min(r.CopiedBytes, r.Bytes)),
				prose.Bytes(r.Bytes)))
		}
	}
	return lines
}
