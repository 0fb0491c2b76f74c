package mirror

import (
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

const wentBackText = "the mirror's own log has gone back in time"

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
	next := *l
	next.Serial = latest
	if own == 0 && l.Sample != nil { // A director of v0.5.0 has stored it, without a number.
		return &next
	}
	next.WentBack = true
	next.Short = l.Short.clone()
	next.Cut = nil
	next.NoCut = wentBackText
	return &next
}

// unsureAt returns Unsure for the ledger of the next sample. The source has refilled all other logs
// by then.
func (l *ledger) unsureAt(next *sample) (ids []string) {
	for _, id := range slices.Sorted(maps.Keys(next.Kept)) {
		if l.isUnsure(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// isUnsure reports whether a topic may have gone back in time with the ledger.
func (l *ledger) isUnsure(topicID string) bool {
	return l.WentBack || slices.Contains(l.Unsure, topicID)
}

// store commits a ledger, and deletes the earlier ones. It syncs the ledger, because the logs are
// then compacted and refilled beyond what an earlier one allows.
func (d *director) store(ctx context.Context, l *ledger) error {
	stamped := *l
	stamped.Serial = max(d.serial, l.Serial) + 1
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
	return nil
}
