package topologytest

import (
	"context"
	"errors"
	"math"

	"oncelog/topology/internal/lane"
)

var errInjected = errors.New("injected failure")

// transport implements [lane.Transport] for one session of a simulated lane.
type transport struct {
	lane  *simulatedLane
	epoch int
}

func (t *transport) Claim(ctx context.Context) (claim lane.Claim, err error) {
	l := t.lane
	l.epoch++
	t.epoch = l.epoch
	var out lane.Outbox
	route := lane.Route{Topic: l.stage.Log, Partition: l.partition}
	out.Add(route, lane.Meta{}, []byte(lane.ClaimKey), []byte("test"))
	claim = lane.Claim{
		LogID: l.stage.Log, InputID: l.stage.Input, NowMillis: l.broker.clock.UnixMilli(),
		Lanes: int32(len(l.broker.topics[l.stage.Input])),
	}
	claim.Offset, err = t.Commit(ctx, &out)
	return claim, err
}

func (t *transport) ReadLog(_ context.Context, from int64) (lane.Chunk, error) {
	l := t.lane
	if l.fault(60) {
		return lane.Chunk{}, errInjected
	}
	return l.log.read(l.broker.rand, from, math.MaxInt), nil
}

func (t *transport) ReadInput(_ context.Context, from int64, limit int) (lane.Chunk, error) {
	return t.lane.input.read(t.lane.broker.rand, from, limit), nil
}

func (t *transport) Locate(_ context.Context, timeMillis int64) (int64, error) {
	if timeMillis == lane.Oldest {
		return 0, nil
	}
	for _, r := range t.lane.input.records {
		if timeMillis != lane.Newest && r.TimeMillis >= timeMillis {
			return r.Offset, nil
		}
	}
	return t.lane.input.end, nil
}

func (t *transport) EpochEnd(context.Context, int32) (int64, error) { return -1, nil }

func (t *transport) FirstProgress(context.Context) (lane.Record, error) {
	return lane.Record{}, nil // no topic grows
}

func (t *transport) Commit(_ context.Context, out *lane.Outbox) (int64, error) {
	l := t.lane
	if t.epoch != l.epoch {
		return 0, lane.ErrFenced
	}
	if l.fault(16) { // the transaction is aborted
		l.log.end += 2
		return 0, errInjected
	}
	last := l.broker.commit(out)
	if l.fault(16) { // the response is lost
		return 0, errInjected
	}
	return last, nil
}

func (t *transport) Close() {}
