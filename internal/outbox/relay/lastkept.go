package relay

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/survey"
)

const (
	// A search for a partition's last row reads ever more offsets at a time.
	firstWindow = 64
	maxWindow   = 1 << 16
	// zoneSkew is by how much a row's time may be off, if its column has no time zone.
	zoneSkew = 24 * time.Hour
)

// epoch is where the creation times of rows begin.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func (l loss) partition(index int32) survey.TopicPartition {
	return kclient.PartitionOf(l.name, index)
}

// spanOf returns the offsets of a partition among which the relay's last record is.
func (r *relay) spanOf(ctx context.Context, l loss, index int32) (span, error) {
	if index >= l.partitions() {
		return span{}, nil
	}
	p := l.partition(index)
	stable, err := r.stableSpan(ctx, p)
	end, answered := l.ends[index]
	mark := r.last.Marks[l.name]
	switch {
	case !answered || err != nil:
		return span{}, errUnsure
	case l.replaces(mark), !l.mayBeLost(index): // An open transaction has begun after the rows.
		return stable, nil
	case stable.end < min(end, mark.Ends[index].Offset):
		return span{}, fmt.Errorf("a transaction is open in %s", p)
	}
	return span{stable.start, min(end, mark.Ends[index].Offset)}, nil
}

// lastKept returns the number of the last kept row whose record is in a span, and the end that this
// record makes. Both are zero if there is none.
func (r *relay) lastKept(
	ctx context.Context, finder outbox.RowFinder, p survey.TopicPartition, s span,
) (number int64, end outbox.End, _ error) {
	for window := int64(firstWindow); s.end > s.start; window = min(32*window, maxWindow) {
		notBefore, keeps, err := r.keptSince(ctx)
		if err != nil || !keeps {
			return 0, outbox.End{}, err
		}
		found := map[outbox.RowName]sentRecord{}
		isOlder := false // than all kept rows
		s.end, err = r.scanBack(ctx, p, s, window, func(name outbox.RowName, record *kgo.Record) {
			found[name] = sentRecord{endOf(record, record.LeaderEpoch), hashOf(record)}
			isOlder = isOlder || record.Timestamp.Before(notBefore)
		})
		if err != nil {
			return 0, outbox.End{}, err
		}
		number, end, err := lastAmong(ctx, finder, p.Topic, found)
		if err != nil || number != 0 || isOlder {
			return number, end, err
		}
	}
	return 0, outbox.End{}, nil
}

// keptSince returns a time before which no kept row was sent, and whether any row is kept.
func (r *relay) keptSince(ctx context.Context) (_ time.Time, keeps bool, _ error) {
	oldest, err := r.table.Archive().After(ctx, math.MinInt64, 1)
	if err != nil || len(oldest) == 0 {
		return time.Time{}, false, err
	}
	return earliestRecordOf(oldest[0].Created), true, nil
}

// earliestRecordOf returns a time before which a row with a creation time was not sent.
func earliestRecordOf(created int64) time.Time {
	return time.UnixMicro(epoch.UnixMicro() + created).Add(-zoneSkew)
}

// scanBack visits the committed records that name a row, in a window at the end of a span. It
// returns where the rest of the span ends. A record outside a transaction is a copy, such as a dead
// letter that was put back.
func (r *relay) scanBack(
	ctx context.Context, p survey.TopicPartition, s span, window int64,
	visit func(outbox.RowName, *kgo.Record),
) (end int64, _ error) {
	reader := kclient.LogReader{Client: r.client, Partition: p, Isolation: kclient.ReadCommitted}
	end = max(s.end-window, s.start)
	isEmpty := true
	err := reader.Scan(ctx, end, s.end, func(record *kgo.Record) error {
		isEmpty = false
		if name, named := nameOf(record); named && record.Attrs.IsTransactional() {
			visit(name, record)
		}
		return nil
	})
	// A restore may have skipped billions of offsets, so this bisects a hole.
	for low := s.start; isEmpty && err == nil && end-low > maxWindow; {
		middle := low + (end-low)/2
		err = reader.Scan(ctx, middle, end, func(*kgo.Record) error { return errFound })
		if err == errFound {
			low = middle
			err = nil
		} else {
			end = middle
		}
	}
	if err != nil {
		return 0, topicError{err}
	}
	return end, nil
}

var errFound = errors.New("the offsets have a record")

// A sentRecord is the last record that names a row.
type sentRecord struct {
	end  outbox.End
	hash uint64
}

// lastAmong is like lastKept for some records. It deletes those from found that have another
// content than their row, as before an update.
func lastAmong(
	ctx context.Context, finder outbox.RowFinder, topic string, found map[outbox.RowName]sentRecord,
) (number int64, end outbox.End, _ error) {
	for {
		row, err := finder.LastOf(ctx, topic, slices.Collect(maps.Keys(found)))
		if err != nil || row.Number == 0 {
			return 0, outbox.End{}, err
		}
		name := outbox.RowName{ID: row.ID, Created: row.Created}
		if hashOf(keptRecord(row)) == found[name].hash {
			return row.Number, found[name].end, nil
		}
		delete(found, name)
	}
}

// hashOf covers what a row has put in its record, without the header that names the row.
func hashOf(record *kgo.Record) uint64 {
	hash := fnv.New64a()
	add := func(field []byte) {
		hash.Write(fmt.Append(nil, len(field), field == nil))
		hash.Write(field)
	}
	add(record.Key)
	add(record.Value)
	for _, header := range record.Headers {
		if header.Key != rowHeader {
			add([]byte(header.Key))
			add(header.Value)
		}
	}
	return hash.Sum64()
}

// nameOf returns the row that a record's header names.
func nameOf(record *kgo.Record) (name outbox.RowName, found bool) {
	rest, created, _ := strings.CutLast(kclient.Header(record, rowHeader), ":")
	_, id, _ := strings.CutLast(rest, ":")
	var idErr, createdErr error
	name.ID, idErr = strconv.ParseInt(id, 10, 64)
	name.Created, createdErr = strconv.ParseInt(created, 10, 64)
	return name, idErr == nil && createdErr == nil
}
