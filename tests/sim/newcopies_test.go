package sim

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/logdir"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// Like the events of sourcepast_test.go, these precede a forced promotion. They concern a new copy
// of one compacted partition.

var recopied = topicPartition{keyedTopic, 0}

// writeKey writes to the source's partition, and returns the offset.
func (x *takeover) writeKey(key, value string) (offset int64) {
	x.source.eventually("a record is written", func() (err error) {
		r := protocol.Record{Key: []byte(key), Value: []byte(value)}
		offset, err = x.writeRecord(x.ctx, recopied, r)
		return err
	})
	return offset
}

// cutLink stalls the link, and returns when it heals.
func (x *takeover) cutLink(outage time.Duration) (heals time.Time) {
	x.trace.notef("fault: the link is cut for %v", outage)
	heals = time.Now().Add(outage)
	x.net.add(rule{matches: onLink, stall: true, until: heals})
	return heals
}

// overwrite writes a key again and again, so that compaction leaves gaps. It returns the last
// offset, a second before the link heals.
func (x *takeover) overwrite(key string, heals time.Time) (offset int64) {
	for time.Until(heals) > time.Second && sleep(x.ctx, 200*time.Millisecond) {
		offset = x.writeKey(key, "overwritten")
	}
	return offset
}

func (x *takeover) checkPoint() error {
	ctx, cancel := context.WithTimeout(x.ctx, maxWait)
	defer cancel()
	p, err := x.attempt(ctx, report.Promote{Force: true, AcceptLoss: true, DryRun: true})
	if err == nil && p.Waiting != nil {
		return fmt.Errorf("%v", p.Waiting)
	}
	return err
}

func namesRecopied(n report.MirrorNote) bool {
	return n.Topic == recopied.topic && slices.Contains(n.Partitions, recopied.partition)
}

// holdCopy lets a new copy complete while the mirror gets no sample, and then restarts nodes. The
// consistent point and the copy's records must both stay.
func (x *takeover) holdCopy() {
	x.filling()
	sleep(x.ctx, 5*time.Second) // A deletion of records in the outage would break the point.
	x.eventually("the mirror has a point", x.checkPoint)
	x.net.add(rule{
		matches: func(r route) bool { return onLink(r) && r.key == kmsg.ListOffsets },
		stall:   true, until: time.Now().Add(forever),
	})
	last := x.overwrite("hot", x.cutLink(8*time.Second))
	x.eventually("a new copy is held", func() error {
		m, err := x.status()
		if err == nil && !slices.ContainsFunc(m.Held, namesRecopied) {
			return fmt.Errorf("%+v", m)
		}
		return err
	})
	x.cutLink(pick(x.rng, 0, 6*time.Second, forever))
	for _, n := range x.nodes() {
		if !oneIn(x.rng, 3) {
			powerLoss := x.on["flush"] && oneIn(x.rng, 2)
			n.process.Load().end(ending{powerLoss: powerLoss, downtime: x.downFor(time.Second)})
		}
	}
	sleep(x.ctx, 2*time.Second+upTo(x.rng, 6*time.Second))
	x.awaitWhole("the mirror has restarted")
	x.eventually("the point has stayed", x.checkPoint)
	x.keepAll = oneIn(x.rng, 2)
	x.mustHold(last, func() bool { return !x.keepAll })
}

func (x *takeover) mustHold(last int64, maySetAside func() bool) {
	x.lastChecks = append(x.lastChecks, func() {
		x.eventually("the held copy is kept", func() error {
			return x.checkHeld(last, maySetAside())
		})
	})
}

// checkHeld returns an error unless the promoted mirror has an offset where it belongs.
func (x *takeover) checkHeld(offset int64, maySetAside bool) error {
	if _, end := x.copied(recopied); end > offset {
		return nil
	}
	for _, n := range x.nodes() {
		disk := n.process.Load().disk
		if maySetAside && x.hasCopy(disk, recopied, offset, logdir.IsTruncatedName) {
			return nil
		}
	}
	return fmt.Errorf("offset %d of %v is lost", offset, recopied)
}

// awaitFile returns the first node whose partition gets one of the files, or nil.
func (x *takeover) awaitFile(matches func(name string) bool) (holder *node) {
	isFile := func(e fs.DirEntry) bool { return matches(e.Name()) }
	x.awaitMoment(maxWait, func() bool {
		for _, n := range x.nodes() {
			for _, dir := range x.logDirs() {
				entries, _ := n.process.Load().disk.ReadDir(path.Join(dir, recopied.String()))
				if slices.ContainsFunc(entries, isFile) {
					holder = n
				}
			}
		}
		return holder != nil
	})
	return holder
}

// failInInstall ends a leader and the link soon after the commit of a new copy. The other nodes
// must still have a record of the old log. The promotion must keep the new copy, or need consent to
// set it aside.
func (x *takeover) failInInstall() {
	x.filling()
	x.keepAll = true
	old := x.writeKey("stays", "old")
	sleep(x.ctx, 6*time.Second) // for the mirror
	last := x.overwrite("hot", x.cutLink(8*time.Second))
	holder := x.awaitFile(func(name string) bool { return name == logdir.ReplacementFile })
	if holder == nil {
		x.failf("no new copy is installed")
		return
	}
	sleep(x.ctx, upTo(x.rng, pick(x.rng, 5*time.Millisecond, 50*time.Millisecond, time.Second/4)))
	x.cutLink(forever)
	holder.process.Load().end(ending{downtime: x.downFor(4 * time.Second)})
	sleep(x.ctx, 3*time.Second)
	for _, n := range x.nodes() {
		disk := n.process.Load().disk
		batches, _ := x.readLog(disk, recopied)
		isOld := func(b protocol.Batch) bool { return b.Header().BaseOffset == old }
		if n != holder && !slices.ContainsFunc(batches, isOld) &&
			!x.hasCopy(disk, recopied, old, logdir.IsTruncatedName) {
			x.failf("node %d has lost offset %d of %v", n.id, old, recopied)
		}
	}
	sleep(x.ctx, 2*time.Second)
	x.awaitWhole("the mirror has restarted")
	x.mustHold(last, func() bool { return x.consented })
}

// putBackBehindGap puts the source back while a new copy has the gap of a key, and perhaps not the
// later value. The source then has the first value again, and the mirror must not lack both.
func (x *takeover) putBackBehindGap() {
	const padding = 30 // Small responses take several fetches for these records.
	x.filling()
	x.keepAll = true
	x.writeKey("undone", "first")
	for i := range padding {
		x.writeKey(fmt.Sprint("before ", i), strings.Repeat("x", 1000))
	}
	sleep(x.ctx, 6*time.Second) // for the mirror
	disks, im := x.snapshotSource()
	x.overwrite("undone", x.cutLink(8*time.Second))
	x.net.add(rule{matches: onLink, until: time.Now().Add(maxWait), distance: time.Second / 20})
	x.awaitFile(func(name string) bool { return strings.HasPrefix(name, logdir.ReplacementFile) })
	sleep(x.ctx, upTo(x.rng, pick(x.rng, time.Second/2, 4*time.Second)))
	heals := x.cutLink(12 * time.Second)
	x.trace.notef("the source is put back")
	x.isolateSource()
	if !x.restartSource(disks, im) {
		return
	}
	for i := range pick(x.rng, 1, 2*padding) {
		x.writeKey(fmt.Sprint("after ", i), "second")
	}
	sleep(x.ctx, time.Until(heals)+10*time.Second)
	x.lastChecks = append(x.lastChecks, func() {
		x.eventually("the mirror has one history of the source", func() error {
			values, _ := x.copied(recopied)
			switch has := func(v string) bool { return slices.Contains(values, v) }; {
			case has("overwritten") && has("second"):
				return errors.New("it has records of both")
			case !has("overwritten") && !has("first"):
				return errors.New("it lacks a key")
			}
			return nil
		})
	})
}
