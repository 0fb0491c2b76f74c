package sim

import (
	"fmt"
	"slices"
	"time"

	"oncelog/logdir"
)

// These events precede a forced promotion too. The link is cut for longer than a topic's retention.

const (
	shortRetention = "retention.ms=15000"
	longOutage     = 20 * time.Second
)

func (x *takeover) startShortLived() bool {
	return x.createLimited(shortRetention) && x.writeLimited("old") && x.awaitLimited("old", true)
}

// ageRecords lets a record outlive its retention in an outage. It must outlast the promotion.
func (x *takeover) ageRecords() {
	if !x.startShortLived() {
		return
	}
	x.awaitCutAfter(time.Now())
	if values, _ := x.copied(limited); !slices.Contains(values, "old") {
		return // The source's retention has been faster than the link.
	}
	x.cutLink(forever)
	sleep(x.ctx, longOutage)
	x.lastChecks = append(x.lastChecks, func() {
		sleep(x.ctx, 2*time.Second) // for the retention
		if values, _ := x.copied(limited); !slices.Contains(values, "old") {
			x.failf("retention has removed what no group could read: %v has %q", limited, values)
		}
	})
}

// trimBeyondCopy has the source raise the retention in an outage, and then trim the topic by
// mistake. The mirror must set its copy aside, although its own settings say that it has expired.
func (x *takeover) trimBeyondCopy() {
	if !x.startShortLived() {
		return
	}
	s := x.source
	heals := x.cutLink(longOutage)
	values, end := x.copied(limited)
	if !x.setLimit("retention.ms", "-1") || !x.writeLimited("lost") || !x.writeLimited("lost") {
		return
	}
	trim := func() error { return s.trim(int(partitionOf(s.image(), limited).Leader), limited, -1) }
	if !s.eventually("the topic is trimmed", trim) {
		return
	}
	sleep(x.ctx, time.Until(heals))
	if !x.writeLimited("new") || !x.awaitLimited("new", true) || !slices.Contains(values, "old") {
		return
	}
	x.eventually("the copy is set aside", func() error {
		for _, n := range x.nodes() {
			if x.hasCopy(n.process.Load().disk, limited, end-1, logdir.IsTruncatedName) {
				return nil
			}
		}
		return fmt.Errorf("no node has the offset %d of %v", end-1, limited)
	})
}
