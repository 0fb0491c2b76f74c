package mirror

import (
	"context"
	"encoding/json"
	"time"

	"oncelog/partition"
	"oncelog/protocol"
)

// The ledgers are the records of cluster.MirrorSamples. That log may go back in time without the
// others, which have been compacted and trimmed by its later ledgers. So the ledgers are numbered.
// Each process remembers the highest number that it has obeyed, and the metadata a recent one.

// serialStep is the number of ledgers after which the metadata gets the next number.
const serialStep = 60

const wentBackText = "the mirror's own log has gone back in time"

// latestSerial returns the highest number that a ledger is known to have had.
func (c *nodeStates) latestSerial(m *memory) int64 {
	latest := m.Serial
	for _, a := range c.nodes {
		latest = max(latest, a.Serial)
	}
	return latest
}

// afterRollback returns l, or a ledger that begins anew if there has been a later one.
func (l *ledger) afterRollback(latest int64) *ledger {
	if l.Serial >= latest {
		return l
	}
	next := *l
	next.Serial = latest
	next.Short = l.Short.clone()
	next.Cut = nil
	next.NoCut = wentBackText
	return &next
}

// noteSerial returns the highest number that this process has obeyed.
func (c *copier) noteSerial(serial int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serial = max(c.serial, serial)
	return c.serial
}

// store commits a ledger, and deletes the earlier ones. It syncs the ledger, because the logs are
// then compacted and refilled beyond what an earlier one allows.
func (d *director) store(ctx context.Context, l *ledger) error {
	stamped := *l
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
	return nil
}
