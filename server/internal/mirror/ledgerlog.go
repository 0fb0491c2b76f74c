package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"oncelog/partition"
	"oncelog/protocol"
)

// The ledgers are the records of cluster.MirrorSamples. That log may go back in time without the
// others, which have been compacted and trimmed by its later ledgers. So the ledgers are numbered.
// Each disk remembers the highest number that its node has obeyed.

const (
	restoredText = "a disk of the mirror has gone back in time"
	wentBackText = "the mirror's own log has gone back in time, and other logs may have too"
)

// latestSerial returns the highest number that a ledger is known to have had.
func (c *nodeStates) latestSerial() (latest int64) {
	for _, a := range c.nodes {
		latest = max(latest, a.Serial)
	}
	return latest
}

// afterRollback returns l, or a ledger that begins anew if there has been a later one. own is the
// number of the last stored ledger.
func (l *ledger) afterRollback(own, latest int64) *ledger {
	if own >= latest {
		return l
	}
	next := l.wentBack(wentBackText)
	next.Serial = latest
	return next
}

// wentBack returns a ledger that begins anew at the next sample.
func (l *ledger) wentBack(reason string) *ledger {
	next := *l
	next.WentBack = reason
	next.Short = l.Short.clone()
	next.Cut = nil
	next.NoCut = reason
	return &next
}

// unsureAt returns Unsure for the ledger of the next sample. The source has refilled the other logs
// by then, but cannot refill what only the mirror keeps.
func (l *ledger) unsureAt(next *sample, m *memory) []string {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(next.Kept)), maps.Keys(m.Postponed))
	slices.Sort(ids)
	return slices.DeleteFunc(ids, func(id string) bool { return !l.isUnsure(id) })
}

// isUnsure reports whether a topic may have gone back in time with the ledger.
func (l *ledger) isUnsure(topicID string) bool {
	return l.WentBack != "" || slices.Contains(l.Unsure, topicID)
}

// rollbackText returns why a promotion may lack something of unknown size, or "".
func (l *ledger) rollbackText(copies []copyState) string {
	if slices.ContainsFunc(copies, func(c copyState) bool { return l.isUnsure(c.key.Topic) }) {
		return cmp.Or(l.WentBack, restoredText)
	}
	return l.WentBack
}

// store commits a ledger, and deletes the earlier ones. It syncs the ledger, because the logs are
// then compacted and refilled beyond what an earlier one allows.
func (d *director) store(ctx context.Context, l *ledger) error {
	stamped := *l
	stamped.Serial = max(d.serial, l.Serial) + 1
	stamped.Restored = d.link.memory().Restored
	stamped.Stored = time.Now()
	stamped.Where = d.where
	stamped.Watched = d.graceClock.watched(stamped.Stored, stamped.Stored.Sub(d.began))
	data, err := json.Marshal(&stamped)
	if err != nil {
		return err
	}
	now := d.link.node.Clock.Now()
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		Codec: protocol.CodecLZ4, BaseTimestamp: now.UnixMilli(),
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, []protocol.Record{{Value: data}})
	if err != nil {
		return err
	}
	offset, err := d.samples.CoordinatorLog(d.epoch).Append(b, 0, 0, now)
	if err == nil {
		err = d.samples.Sync()
	}
	if err == nil {
		err = d.awaitSamples(ctx, offset+1)
	}
	if err != nil {
		return err
	}
	d.serial = stamped.Serial
	d.storedWhere = stamped.Where
	if offset%64 == 0 {
		_, _ = d.samples.DeleteRecords(offset) // a later call makes up for it
	}
	return nil
}

func (d *director) awaitSamples(ctx context.Context, end int64) error {
	return d.samples.Leader().Await(ctx, partition.Wait{
		LeaderEpoch: d.epoch, Offset: end, Deadline: time.Now().Add(pollTimeout),
	})
}

// load reads the last ledger, once that is committed. If it is unusable, sampling begins anew.
func (d *director) load(ctx context.Context) error {
	o := d.samples.Offsets()
	d.ledger = new(ledger)
	if err := d.awaitSamples(ctx, o.End); err != nil || o.End == o.Start {
		return err
	}
	for b, err := range d.samples.Batches(o.End - 1) {
		if err != nil {
			return err
		}
		if eachRecord(b, func(_ int64, rec protocol.Record) error {
			return json.Unmarshal(rec.Value, d.ledger)
		}) != nil {
			d.ledger = new(ledger)
		}
		break
	}
	d.serial = d.ledger.Serial
	return d.checkMetadata(ctx)
}
