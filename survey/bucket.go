package survey

import (
	"context"
	"fmt"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// DescribeBucket returns the state of the cluster's backups and tiers.
func DescribeBucket(ctx context.Context, c Cluster) (report.BucketStatus, error) {
	return Report[report.BucketStatus](ctx, c, AnyNode, report.KindBucket, "")
}

// TieredBytes returns the size of a topic's tier, or 0 if that is unknown. Segments that are copied
// and still on the disks count in both sizes.
func TieredBytes(ctx context.Context, c Cluster, topic string) int64 {
	b, _ := Report[report.BucketStatus](ctx, c, AnyNode, report.KindBucket, topic)
	return b.TierSizes[topic]
}

// RequestBackup asks for a backup point, which will have at least the returned time. kind is "" or
// a name of report.OpBackup.
func RequestBackup(ctx context.Context, c Cluster, kind string) (since time.Time, err error) {
	err = command(ctx, c, report.Command{Op: report.OpBackup, Name: kind}, &since)
	return since, err
}

// BucketSummary returns the state of the backups and tiers, as sentences.
func BucketSummary(b *report.BucketStatus) []string {
	if b.URL == "" {
		return []string{"This cluster has no bucket, because remote.log.storage.url is not set."}
	}
	last := "There is no backup point yet."
	if !b.LastPoint.IsZero() {
		last = fmt.Sprintf("The last backup point is from %s, %s ago.", clockTime(b.LastPoint),
			seconds(b.AgeMillis))
	}
	when := "only on request"
	if b.IntervalMillis > 0 {
		when = "every " + inUnits(b.IntervalMillis)
	}
	lines := []string{
		"Bucket: " + b.URL,
		fmt.Sprintf("%s Points are written %s, and kept for %s.", last, when,
			inUnits(b.RetentionMillis)),
	}
	if b.Running && b.CopiedBytes > 0 {
		lines = append(lines, "The next point has uploaded "+prose.Bytes(b.CopiedBytes)+" so far.")
	}
	if b.TieredTopics > 0 {
		size := prose.Bytes(b.TieredBytes)
		if len(b.Problems) > 0 { // a leader that cannot read its manifest counts nothing
			size = "at least " + size
		}
		lines = append(lines, fmt.Sprintf("Tiered: %s of %s; %s more to copy.",
			size, prose.Count(b.TieredTopics, "topic"), prose.Bytes(b.WaitingBytes)))
	}
	return lines
}

// inUnits returns a setting in its largest whole unit.
func inUnits(millis int64) string {
	for _, u := range []struct {
		name   string
		millis int64
	}{{"day", 86_400_000}, {"hour", 3_600_000}, {"minute", 60_000}, {"second", 1000}} {
		if millis%u.millis == 0 {
			return prose.Count(millis/u.millis, u.name)
		}
	}
	return prose.Count(millis, "millisecond")
}

// BucketProblems returns what is wrong with the backups and tiers, as clauses.
func BucketProblems(b *report.BucketStatus) (all []string) {
	for _, p := range b.Problems {
		all = append(all, p.String())
	}
	if b.IntervalMillis > 0 && b.AgeMillis > 2*b.IntervalMillis+5*time.Minute.Milliseconds() {
		all = append(all, "the last backup point is "+seconds(b.AgeMillis)+" old")
	}
	return all
}
