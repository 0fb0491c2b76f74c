package mirror

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
	"oncelog/protocol"
)

// A gap in a compacted log is due to later records. If the source is put back before those records
// are copied, it loses them and has the gap's records again. The comparison of the copy's last
// batch cannot show that. These rules keep the mirror from lacking both:
//
//   - A log takes a gap only together with all later records. Otherwise it is copied again.
//   - The exception is a log that has begun in this leader epoch. It first raises its removal
//     horizon to the source's end, so every replica knows for good that a shorter log lacks keys.
//   - For such a log, and for a new copy, the leader remembers the source's last batch, its
//     witness. It checks the witness whenever it compares the log.
//   - A log that ends below its horizon and has no witness is copied again.

const (
	// witnessInterval is how often a witness is renewed, so that compaction does not reach it.
	witnessInterval = time.Second
	witnessBytes    = 1 << 20 // for each partition; a response always has its first batch
)

var errNoWitness = errors.New("the source does not send its last batch")

// A witness is the evidence for the gaps of a copy. Its zero value means that no gap needs any. Its
// methods are pure.
type witness struct {
	until  int64  // the source's end at the last gap; the copy needs no witness from there on
	offset int64  // within the batch
	header []byte // of the batch, including its CRC; nil until the source has sent it
	taken  time.Time
	// advanced means that the copy has grown since. Otherwise a renewal could use up a quota, and
	// starve the copy.
	advanced bool
}

// afterAppend takes the new end of the copy, and the source's end if the batches had a gap.
func (w *witness) afterAppend(end, sourceEnd int64, gap bool) {
	w.advanced = true
	if gap {
		w.until = max(w.until, sourceEnd)
	}
	if end >= w.until {
		*w = witness{}
	}
}

// isDue reports whether the batch at offset, the source's last, is to become the witness.
func (w *witness) isDue(offset int64, now time.Time) bool {
	if w.header == nil {
		return w.until > 0
	}
	return w.advanced && offset != w.offset && now.Sub(w.taken) >= witnessInterval
}

// renew takes the response to a fetch at offset. Without a batch, the earlier witness stays.
func (w *witness) renew(offset int64, p *kmsg.FetchResponseTopicPartition, now time.Time) {
	if header := firstHeader(p); header != nil && w.until > 0 {
		*w = witness{until: w.until, offset: offset, header: bytes.Clone(header), taken: now}
	}
}

// isIn reports whether the response to a fetch at the witness's offset has its batch. p is nil if
// the response lacks the partition, and epoch is that of the source's leader. An error means that
// the response does not tell.
func (w *witness) isIn(p *kmsg.FetchResponseTopicPartition, epoch int32) (bool, error) {
	switch {
	case w.header == nil:
		return false, nil
	case w.offset < w.until-1 && epoch != protocol.Batch(w.header).Header().LeaderEpoch:
		// The batch is older than the last gap, so the source may have been put back in between.
		// It would then have restarted in a later epoch than that of the batch.
		return false, nil
	case p == nil:
		return false, errNoWitness
	case p.ErrorCode == kerr.OffsetOutOfRange.Code:
		return false, nil
	case p.ErrorCode != 0:
		return false, responseError(p.ErrorCode, w.offset)
	case p.HighWatermark <= w.offset:
		return false, nil
	case firstHeader(p) == nil:
		return false, errNoWitness
	}
	return bytes.Equal(firstHeader(p), w.header), nil
}

// firstHeader returns the header of a response's first batch, which may be partial, or nil.
func firstHeader(p *kmsg.FetchResponseTopicPartition) []byte {
	if p == nil || p.ErrorCode != 0 || len(p.RecordBatches) < protocol.BatchHeaderLen {
		return nil
	}
	return p.RecordBatches[:protocol.BatchHeaderLen]
}

// noteGap updates the witness after an append, whose batches may have had a gap.
func (f *fetcher) noteGap(x *slot, sourceEnd int64, gap bool) {
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	x.witness.afterAppend(x.end, sourceEnd, gap)
	if x.witness.until > 0 {
		f.witnessed[x] = true
	}
}

// fetchWitnesses checks the witnesses of the partitions that are about to find their positions, and
// renews those of the other partitions. It uses the connection that has shown the gaps.
func (f *fetcher) fetchWitnesses(ctx context.Context, now time.Time) error {
	asked := f.dueWitnesses(now)
	if len(asked) == 0 {
		return nil
	}
	req := request.Fetch(maxResponseBytes/2, false)
	for x, offset := range asked {
		request.AddPartition(req, x.replica.Topic(), x.replica.Index(), offset, witnessBytes)
		t := &req.Topics[len(req.Topics)-1]
		t.TopicID = x.replica.TopicID()
		t.Partitions[len(t.Partitions)-1].CurrentLeaderEpoch = x.sourceEpoch
	}
	resp, err := req.RequestWith(ctx, f.conn)
	if err != nil {
		return err
	}
	responses := map[*slot]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			responses[f.byID[slotKey{t.TopicID, t.Topic, p.Partition}]] = &t.Partitions[i]
		}
	}
	for x, offset := range asked {
		if err := f.applyWitness(x, offset, responses[x], now); err != nil {
			f.finish(x, err, now)
		}
	}
	awaitThrottle(ctx, resp)
	return nil
}

// dueWitnesses returns the offset to fetch for each partition whose witness needs a response.
func (f *fetcher) dueWitnesses(now time.Time) map[*slot]int64 {
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	asked := map[*slot]int64{}
	for x := range f.witnessed {
		last := max(x.sourceEnd, x.witness.until) - 1
		switch {
		case x.witness.until == 0:
			delete(f.witnessed, x)
		case x.follower == nil && !now.Before(x.retryAt):
			asked[x] = x.witness.offset
		case x.follower != nil && x.witness.isDue(last, now):
			asked[x] = last
		}
	}
	return asked
}

func (f *fetcher) applyWitness(
	x *slot, offset int64, p *kmsg.FetchResponseTopicPartition, now time.Time,
) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	if x.follower != nil {
		x.witness.renew(offset, p, now)
		return nil
	}
	if x.witness.until == 0 { // Another fetcher has caught up.
		return nil
	}
	found, err := x.witness.isIn(p, x.sourceEpoch)
	if err == nil && !found {
		x.witness = witness{}
		x.vouched = false
		x.replacement.Store(x.ready.Load()) // A partial copy begins again.
	}
	return err
}

// hasDoubtfulGaps reports whether a log has gaps whose reasons the source may have lost.
func (f *fetcher) hasDoubtfulGaps(x *slot) bool {
	horizon := x.replica.Mirror().History().Horizon
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	return x.end < horizon && !x.vouched
}
