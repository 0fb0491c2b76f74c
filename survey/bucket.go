package survey

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// DescribeBucket returns the state of the cluster's backups and tiers.
func DescribeBucket(ctx context.Context, c Cluster) (report.BucketStatus, error) {
	b, err := Report[report.BucketStatus](ctx, c, AnyNode, report.KindBucket, "")
	nameHolders(ctx, c, b.Held)
	return b, err
}

// nameHolders adds the transactional ids that the caller may see.
func nameHolders(ctx context.Context, c Cluster, held []report.HeldTier) {
	if len(held) == 0 {
		return
	}
	var req kmsg.ListTransactionsRequest
	for _, h := range held {
		req.ProducerIDFilters = append(req.ProducerIDFilters, h.ProducerID)
	}
	list, _, _ := findTransactions(ctx, c, req) // the producer's id names it otherwise
	byProducer := transactionsByProducer(list)
	for i := range held {
		held[i].TransactionalID = byProducer[held[i].ProducerID].ID
	}
}

// TieredBytes returns the size of a topic's tier, or 0 if that is unknown. Segments that are copied
// and still on the disks count in both sizes.
func TieredBytes(ctx context.Context, c Cluster, topic string) int64 {
	b, _ := Report[report.BucketStatus](ctx, c, AnyNode, report.KindBucket, topic)
	return b.TierSizes[topic]
}

// RequestBackup asks for a backup, which will have at least the returned time. kind is "" or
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
	last := "There is no backup yet."
	if !b.LastPoint.IsZero() {
		last = fmt.Sprintf("The last backup is from %s, %s ago.", clockTime(b.LastPoint),
			seconds(b.AgeMillis))
	}
	when := "only on request"
	if b.IntervalMillis > 0 {
		when = "every " + inUnits(b.IntervalMillis)
	}
	lines := []string{
		"Bucket: " + b.URL,
		fmt.Sprintf("%s Backups are written %s, and kept for %s.", last, when,
			inUnits(b.RetentionMillis)),
	}
	if b.Running && b.CopiedBytes > 0 {
		lines = append(lines, "The next backup has uploaded "+prose.Bytes(b.CopiedBytes)+" so far.")
	}
	if !b.Verified.IsZero() {
		lines = append(lines, "A sample was last read back at "+clockTime(b.Verified)+".")
	}
	if b.KeyID != "" {
		lines = append(lines, "Uploads are encrypted with the key "+b.KeyID+".")
	}
	return slices.Concat(lines, RestoreSummary(b), tierSummary(b), historySummary(b))
}

func tierSummary(b *report.BucketStatus) (lines []string) {
	if b.TieredTopics > 0 {
		size := prose.Bytes(b.TieredBytes)
		if len(b.Problems) > 0 { // a leader that cannot read its manifest counts nothing
			size = "at least " + size
		}
		lines = append(lines, fmt.Sprintf("Tiered: %s of %s; %s more to copy.",
			size, prose.Count(b.TieredTopics, "topic"), prose.Bytes(b.WaitingBytes)))
	}
	for _, k := range b.Kept {
		lines = append(lines,
			fmt.Sprintf("Node %d keeps old segments of %s-%d in %s, until it has "+
				"read their objects back.", k.Node, k.Topic, k.Partition, prose.Label(k.Dir)))
	}
	for _, h := range b.Held {
		holder := fmt.Sprint("of producer ", h.ProducerID)
		if h.TransactionalID != "" {
			holder = prose.Label(h.TransactionalID)
		}
		lines = append(lines,
			fmt.Sprintf("The open transaction %s holds up the tier of %s-%d from "+
				"offset %d on.", holder, h.Topic, h.Partition, h.Offset))
	}
	return lines
}

// maxHistories bounds the other histories in a summary.
const maxHistories = 5

func historySummary(b *report.BucketStatus) (lines []string) {
	if b.History == "" {
		return nil
	}
	lines = append(lines, "This cluster writes to the history "+b.History+".")
	for _, h := range b.Histories {
		if h.Name == b.History && h.RetentionMillis > b.RetentionMillis {
			lines = append(lines, "Earlier backups had a retention of "+inUnits(h.RetentionMillis)+
				". No backup expires before those, unless "+
				`"oncelog backup remove --before" deletes them.`)
		}
	}
	others := slices.DeleteFunc(slices.Clone(b.Histories),
		func(h report.BucketHistory) bool { return h.Name == b.History })
	slices.SortStableFunc(others,
		func(x, y report.BucketHistory) int { return y.LastBackup.Compare(x.LastBackup) })
	for _, h := range others[:min(len(others), maxHistories)] {
		backups := "no backup"
		if h.Backups > 0 {
			backups = prose.Count(h.Backups, "backup") + " until " + clockTime(h.LastBackup)
		}
		lines = append(lines, fmt.Sprintf("The history %s has %s.", h.Name, backups))
	}
	if len(others) > 0 {
		lines = append(lines, `Other histories stay until "oncelog backup remove" deletes them.`)
	}
	if b.TieredTopics > 0 {
		lines = append(lines, "A copy of a data directory that stays stopped for more than "+
			inUnits(b.RetentionMillis)+" loses the tiered records that this cluster has deleted.")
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
