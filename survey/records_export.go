package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	exportTimeout = 30 * time.Second // for a partition to become readable again
	exportBackoff = 250 * time.Millisecond
)

// An ExportQuery selects a range of a topic.
type ExportQuery struct {
	RecordQuery // of which Topic, Partition, From, Key and Match apply

	Until       Destination // the first position after the range
	Uncommitted bool        // also the records that a read_committed consumer does not get
}

// An Export is a range of records whose bounds are fixed. It can be run once.
type Export struct {
	Ranges  []ExportRange `json:"ranges"` // the ranges that are not empty
	Offsets int64         `json:"offsets"`
	// HeldBack counts the offsets that are left out because of open transactions.
	HeldBack int64 `json:"heldBackOffsets"`

	scan        *recordScan
	uncommitted bool
}

// An ExportRange is the offsets [From, Until) of a partition.
type ExportRange struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"`
	Until     int64 `json:"until"`

	cursor *partitionCursor
}

// PlanExport looks up the bounds of an export, and reads no records.
func PlanExport(ctx context.Context, c Cluster, q ExportQuery) (*Export, error) {
	s := newRecordScan(c, RecordQuery{
		Topic: q.Topic, Partition: q.Partition, From: q.From, Key: q.Key, Match: q.Match,
		ScanBytes: math.MaxInt, unabridged: true,
	})
	if err := s.open(ctx); err != nil {
		return nil, err
	}
	atTime, err := q.Until.lookUp(ctx, c, s.ranges)
	if err != nil {
		return nil, err
	}
	x := &Export{Ranges: []ExportRange{}, scan: s, uncommitted: q.Uncommitted}
	for _, l := range s.cursors {
		e := s.ranges.of(l.TopicPartition)
		if e.err != nil {
			return nil, fmt.Errorf("partition %d: %w", l.Partition, e.err)
		}
		until, _ := q.Until.resolve(e.end, e, atTime[e])
		if !q.Uncommitted {
			x.HeldBack += max(until-max(e.stable, l.origin), 0)
			until = min(until, e.stable)
		}
		l.maxBytes = cursorBytes
		if l.origin < until {
			x.Ranges = append(x.Ranges, ExportRange{l.Partition, l.origin, until, l})
			x.Offsets += until - l.origin
		}
	}
	return x, nil
}

// Run passes the records to write, a few at a time and one partition after the other. It follows a
// leader that moves. It returns nil only if write has received every record of the range.
func (x *Export) Run(ctx context.Context, write func([]Record) error) error {
	for _, r := range x.Ranges {
		l := r.cursor
		alive := time.Now()
		for l.frontier < r.Until {
			var err error
			x.scan.fetch(ctx, []*partitionCursor{l}, func(l *partitionCursor, f fetched) {
				end := min(f.reached, l.to, r.Until)
				err = x.deliver(ctx, x.scan.unpack(l, f, l.frontier, &end), write)
				l.frontier = end
			})
			if l.err == nil || errors.Is(l.err, errThrottled) {
				alive = time.Now()
			}
			err = cmp.Or(context.Cause(ctx), err)
			if err == nil && l.err != nil {
				err = x.reroute(ctx, l, alive.Add(exportTimeout))
			}
			if err != nil {
				return fmt.Errorf("partition %d: %w", l.Partition, err)
			}
		}
	}
	if len(x.Ranges) == 0 {
		return nil
	}
	// Fetch names the topic, so it does not notice one that was recreated.
	_, err := x.leader(ctx, x.Ranges[0].cursor)
	return err
}

func (x *Export) deliver(
	ctx context.Context, records iter.Seq[Record], write func([]Record) error,
) error {
	for some := range chunks(records) {
		if !x.uncommitted {
			some = slices.DeleteFunc(some, func(r Record) bool { return r.Transaction == Aborted })
		}
		if i := slices.IndexFunc(some, func(r Record) bool { return r.Error != "" }); i >= 0 {
			return fmt.Errorf("offset %d cannot be read: %s", some[i].Offset, some[i].Error)
		}
		if match := x.scan.query.Match; match != nil {
			some = match(some)
		}
		x.scan.settle(ctx, some)
		if err := cmp.Or(context.Cause(ctx), write(some)); err != nil {
			return err
		}
	}
	return nil
}

// reroute prepares another attempt for a cursor that has failed, or returns why there is none.
func (x *Export) reroute(ctx context.Context, l *partitionCursor, deadline time.Time) error {
	code, hasCode := errors.AsType[*kerr.Error](l.err)
	if hasCode && !code.Retriable || errors.Is(l.err, errDeleted) || time.Now().After(deadline) {
		return l.err
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(exportBackoff):
	}
	switch leader, err := x.leader(ctx, l); {
	case errors.Is(err, errTopicDeleted):
		return err
	case err == nil && leader >= 0:
		l.leader = leader
	}
	l.err = nil
	return nil
}

var errTopicDeleted = errors.New("the topic was deleted meanwhile")

// leader returns the present leader of a cursor's partition, or -1.
func (x *Export) leader(ctx context.Context, l *partitionCursor) (int32, error) {
	meta, err := Metadata(ctx, x.scan.cluster, []string{l.Topic})
	if err != nil || len(meta.Topics) != 1 {
		return -1, cmp.Or(err, errIncomplete)
	}
	switch t := meta.Topics[0]; {
	case t.ErrorCode == kerr.UnknownTopicOrPartition.Code,
		t.ErrorCode == 0 && t.TopicID != l.topicID:
		return -1, errTopicDeleted
	case t.ErrorCode != 0:
		return -1, CodeError(t.ErrorCode, nil)
	}
	for _, p := range meta.Topics[0].Partitions {
		if p.Partition == l.Partition {
			return p.Leader, nil
		}
	}
	return -1, nil
}
