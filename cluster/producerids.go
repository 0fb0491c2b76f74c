package cluster

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// producerIDBlock is the number of producer ids that a broker is allocated at a time.
const producerIDBlock = 1000

// AllocateProducerIDs allocates n ids starting at first. No id is ever allocated twice.
func (c *Controller) AllocateProducerIDs(
	ctx context.Context, brokerID int32, brokerEpoch int64,
) (first int64, n int32, err error) {
	var block int64
	err = c.proposeOrReject(ctx, func(d *decider) (records []record, err error) {
		block, records, err = d.allocateProducerIDs(brokerID, brokerEpoch)
		return records, err
	})
	if err != nil {
		return 0, 0, err
	}
	return block, producerIDBlock, nil
}

// allocateProducerIDs reserves the next block of ids for a broker. The record must be committed
// before any of the ids is used.
func (d *decider) allocateProducerIDs(
	brokerID int32, brokerEpoch int64,
) (first int64, records []record, err error) {
	b := d.im.Broker(brokerID)
	switch {
	case b == nil:
		return 0, nil, kerr.BrokerIDNotRegistered
	case b.Epoch != brokerEpoch:
		return 0, nil, kerr.StaleBrokerEpoch
	}
	first = d.im.nextProducerID
	if first == d.inheritedProducerID && first > 0 {
		first = unusedProducerID(first, d.now)
	}
	if first > math.MaxInt64-producerIDBlock {
		return 0, nil, reject(kerr.UnknownServerError, "Exhausted all producerIds as the next "+
			"block's end producerId has exceeded the int64 type limit")
	}
	return first, []record{producerIDsRecord{brokerID, brokerEpoch, first + producerIDBlock}}, nil
}

// unusedProducerID returns where a controller goes on that has found next in the metadata. That may
// be a copy from an earlier time, and producers may hold the ids that were issued after it. A new
// producer with such an id would have its writes dropped as duplicates. Only the clock has not gone
// back.
//
// The ids follow the clock at a sixteenth of its microseconds. Repairs, restores and promotions use
// the microseconds themselves, so a clock may be centuries ahead without harm. Above that rate, the
// ids take a leap that depends on the time.
func unusedProducerID(next int64, now time.Time) int64 {
	const (
		minLeap = 1 << 20
		maxLeap = 1 << 36
	)
	micros := max(now.UnixMicro(), 0)
	if paced := micros / 16; paced > next {
		return paced
	}
	leap := minLeap + micros%maxLeap
	if micros > next {
		leap = min(leap, (micros-next)/2)
	}
	return next + min(leap, math.MaxInt64-next)
}
