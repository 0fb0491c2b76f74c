package explain

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// withTiers reports whether the subject may need the bucket.
func withTiers(f *facts) bool {
	return f.subject == Topic && f.bucket.TieredTopics > 0 ||
		slices.ContainsFunc(f.partitions, func(p partitionFacts) bool { return p.hasTier() })
}

// hasTier reports whether some records are only in the bucket.
func (p *partitionFacts) hasTier() bool { return p.localStart > p.Start }

// tierMayFail reports whether the bucket has, or may have, a problem that concerns p.
func (f *facts) tierMayFail(p *partitionFacts) bool {
	return p.localStart > 0 && (len(f.bucket.Problems) > 0 || !f.has(fromBucket))
}

// nextOffset returns the offset that the group needs next from p. A consumer has fetched beyond
// its committed offset, and one of a new group has only its position.
func (f *facts) nextOffset(p *partitionFacts) int64 {
	next := p.Offset
	if at, by := f.position(p.TopicPartition); by != nil && by.Open > 0 {
		next = at.Offset
	}
	return max(next, p.Start)
}

// heldByBucket returns why the bucket keeps the group's next record of p from it, or nil.
func (f *facts) heldByBucket(p *partitionFacts) *survey.TierError {
	if f.subject != Group || f.nextOffset(p) >= p.localStart {
		return nil
	}
	if p.probed {
		return p.refusal
	}
	failure, found := survey.TierFailure(&f.bucket, p.leader, p.Topic)
	if !found || failure.Damaged && f.since(p.moved) < f.Patience { // The damage is elsewhere.
		return nil
	}
	return &failure
}

func (f *facts) waitsForBucket() bool {
	return slices.ContainsFunc(f.partitions, func(p partitionFacts) bool {
		return f.heldByBucket(&p) != nil
	})
}

// metDamagedTier reports whether a client's error is that of a damaged object. The text of that
// error blames a disk.
func (f *facts) metDamagedTier(t clientProblem) bool {
	return t.Code == kerr.KafkaStorageError.Code && t.API != "Produce" &&
		slices.ContainsFunc(f.partitions, func(p partitionFacts) bool {
			failure, _ := survey.TierFailure(&f.bucket, p.leader, p.Topic)
			return p.Topic == t.Topic && (failure.Damaged || p.refusal != nil)
		})
}

// tierFindings collects the partitions whose tiered records cannot be read.
type tierFindings struct{ down, damaged Finding }

func newTierFindings(f *facts) *tierFindings {
	return &tierFindings{
		down: Finding{
			Code: "bucket-down", Severity: Warning, Commands: []string{f.command("backup", nil)},
			Cause: "The bucket cannot be read, and some records are only there.",
			Remedy: "Make the bucket available again. Consumers then continue by themselves. " +
				"This shows its problems:",
		},
		damaged: Finding{
			Code: "bucket-damaged", Severity: Warning, Commands: []string{f.command("backup", nil)},
			Cause: "An object in the bucket is missing or corrupt, and its records are only there.",
			Remedy: "Put the object back, from a copy of the bucket or from its earlier version. " +
				"Consumers then continue by themselves. This shows the damage:",
		},
	}
}

// add returns the finding to which it has added a line about a partition. The cause comes first,
// and only once.
func (t *tierFindings) add(e *survey.TierError, line string) *Finding {
	x := &t.down
	if e.Damaged {
		x = &t.damaged
	}
	if len(x.Evidence) == 0 && e.Why != "" {
		x.show("Node %d reports: %s.", e.Node, e.Why)
	}
	x.show("%s", line)
	return x
}

func tieredRecords(f *facts) []Finding {
	found := newTierFindings(f)
	for i := range f.partitions {
		p := &f.partitions[i]
		name := partitionName(p.TopicPartition)
		if held := f.heldByBucket(p); held != nil {
			line := text("The group needs offset %d of %s, but the disk of node %d has only the "+
				"offsets from %d on.", f.nextOffset(p), name, p.leader, p.localStart)
			found.add(held, line).stallIf(f.working())
		}
		failure, failed := survey.TierFailure(&f.bucket, p.leader, p.Topic)
		if f.subject == Topic && failed && p.hasTier() {
			found.add(&failure, text("The offsets %d to %d of %s are only in the bucket.",
				p.Start, p.localStart-1, name))
		}
	}
	if all := withEvidence(found.down, found.damaged); len(all) > 0 {
		return all
	}
	return harmlessOutage(f)
}

// harmlessOutage reports leaders that cannot use the bucket, although no reader waits for it.
func harmlessOutage(f *facts) []Finding {
	x := Finding{
		Code: "bucket-down", Severity: Healthy,
		Cause:  "The bucket cannot be used, but the records that the group needs are on the disks.",
		Remedy: "This shows its problems:", Commands: []string{f.command("backup", nil)},
	}
	if f.subject == Topic {
		x.Severity = Warning
		x.Cause = "The bucket cannot be used, so the topic's segments stay on the disks."
	}
	for _, p := range f.partitions {
		if survey.CutOffFromBucket(&f.bucket, p.leader) {
			failure, _ := survey.TierFailure(&f.bucket, p.leader, p.Topic)
			x.show("Node %d reports: %s.", failure.Node, failure.Why)
			break
		}
	}
	return withEvidence(x)
}

func (f *facts) isRestoring(topic string) bool {
	return slices.ContainsFunc(f.bucket.Restores, func(r report.TopicRestore) bool {
		return r.Topic == topic && r.Phase != report.Restored
	})
}

func withRestores(f *facts) bool {
	return slices.ContainsFunc(f.partitions,
		func(p partitionFacts) bool { return f.isRestoring(p.Topic) })
}

func restores(f *facts) []Finding {
	x := Finding{
		Code: "restoring", Severity: Standstill, Commands: []string{f.command("backup", nil)},
		Cause:  "A topic is being restored from the bucket, and nobody can read or write it yet.",
		Remedy: "Wait until the restore has finished. This shows how far it is:",
	}
	for _, line := range survey.RestoreSummary(&f.bucket) {
		x.show("%s", line)
	}
	for _, problem := range survey.BucketProblems(&f.bucket) {
		x.show("Problem: %s.", problem)
	}
	return withEvidence(x)
}
