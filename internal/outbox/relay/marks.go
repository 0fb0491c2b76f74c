package relay

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
	"oncelog/protocol"
)

// markBytesPerSecond paces small rounds, because each receipt repeats the marks of all topics.
const markBytesPerSecond = 1 << 20

// pauseFor returns the time between two rounds that leave no row.
func pauseFor(marks outbox.Marks) time.Duration {
	return time.Duration(marks.Bytes()) * time.Second / markBytesPerSecond
}

// commitMarked commits records with a receipt, whose marks it moves to those records. Their topics
// must have been checked.
func (r *relay) commitMarked(
	ctx context.Context, records []*kgo.Record, receipt *outbox.Receipt,
) error {
	expected := make([]int32, len(records))
	for i, record := range records {
		topic, checked := r.checked[record.Topic]
		if !checked {
			return fmt.Errorf("topic %q is gone", record.Topic)
		}
		expected[i] = partitionOf(record, topic.partitions())
	}
	return r.producer.commitRecords(ctx, records, func() (*kgo.Record, error) {
		marks, err := r.moveMarks(*receipt, records, expected)
		if err != nil {
			return nil, err
		}
		if err := r.checkLeaders(ctx, records); err != nil {
			return nil, err
		}
		if dropped := marks.Trim(receipt.Debts); dropped != nil && !r.history.trimmed {
			r.history.trimmed = true
			r.Notef("The relay writes to more topics than it can watch. It will not notice the "+
				"restore of one that it has not written to for long, such as %s.",
				prose.Abridge(dropped))
		}
		receipt.Marks = marks
		value, _ := json.Marshal(receipt)
		return &kgo.Record{Topic: r.ReceiptsTopic, Key: []byte(r.id), Value: value}, nil
	})
}

// moveMarks returns the marks once records have been written. It fails if one of them has got an
// offset that an earlier one had, because committing it would hide that loss.
func (r *relay) moveMarks(
	receipt outbox.Receipt, records []*kgo.Record, expected []int32,
) (outbox.Marks, error) {
	marks := receipt.Marks.Clone()
	moved := map[string]*outbox.Mark{}
	for i, record := range records {
		mark := moved[record.Topic]
		if mark == nil {
			mark = new(resized(marks[record.Topic], r.checked[record.Topic], r.history.sent))
			moved[record.Topic] = mark
		}
		for len(mark.Ends) <= int(record.Partition) {
			mark.Ends = append(mark.Ends, outbox.End{})
			mark.Since = receipt.Sent
		}
		if expected[i] >= 0 && expected[i] != record.Partition {
			mark.Since = receipt.Sent
		}
		if record.Offset < 0 {
			continue // A broker may not know the offset of a batch that it gets again.
		}
		if record.Offset < mark.Ends[record.Partition].Offset {
			r.history.overwritten[record.Topic] = true
			return nil, fmt.Errorf("topic %q has gone back in time", record.Topic)
		}
		epoch := r.checked[record.Topic].epochOf(record.Partition)
		mark.Ends[record.Partition] = endOf(record, epoch)
		mark.Time = max(mark.Time, record.Timestamp.UnixMilli())
	}
	for topic, mark := range moved {
		marks[topic] = *mark
	}
	return marks, nil
}

// endOf describes a record of a row that has been written.
func endOf(record *kgo.Record, epoch int32) outbox.End {
	return outbox.End{Offset: record.Offset + 1, Row: rowDigest(record), Epoch: epoch}
}

// rowDigest leaves out the name of the table, which may change.
func rowDigest(record *kgo.Record) uint32 {
	var header []byte
	for _, h := range record.Headers {
		if h.Key == rowHeader {
			header = h.Value
		}
	}
	rest, _, _ := bytes.CutLast(header, []byte(":"))
	hash := fnv.New32a()
	hash.Write(header[bytes.LastIndexByte(rest, ':')+1:])
	return hash.Sum32()
}

// withID returns the mark of a topic that has an id. sent is the number of the last row.
func withID(mark outbox.Mark, id string, sent int64) outbox.Mark {
	if mark.ID != "" && mark.ID != id {
		mark.Copied = max(mark.Copied, sent)
	}
	mark.ID = id
	return mark
}

// resized returns a copy of a mark for a topic as it is now. sent is the number of the last row.
func resized(mark outbox.Mark, topic checkedTopic, sent int64) outbox.Mark {
	mark = withID(mark, topic.id, sent)
	mark.Ends = slices.Clone(mark.Ends)
	if missing := len(topic.epochs) - len(mark.Ends); missing > 0 {
		mark.Ends = append(mark.Ends, make([]outbox.End, missing)...)
		mark.Since = sent
	}
	return mark
}

// partitionOf returns the partition that an unsent record goes to, or -1 if it may go to any.
func partitionOf(record *kgo.Record, partitions int32) int32 {
	if record.Partition >= 0 || record.Key == nil {
		return record.Partition
	}
	return protocol.KeyPartition(record.Key, partitions)
}

// mayLack reports whether the topic of a debt may lack the unsent record of a kept row.
func mayLack(mark outbox.Mark, record *kgo.Record, number int64) bool {
	if len(mark.Has) == 0 {
		return true
	}
	partition := placeOf(mark, record, number)
	if partition < 0 {
		return number > mark.HasAny
	}
	return number > mark.Has[partition]
}

// placeOf returns the partition to which a kept row of a debt has gone, or -1 if that is unknown.
func placeOf(mark outbox.Mark, record *kgo.Record, number int64) int32 {
	partition := partitionOf(record, int32(len(mark.Has)))
	if int(partition) >= len(mark.Has) || record.Partition < 0 && number <= mark.HasSince {
		return -1
	}
	return partition
}

// withoutHas returns the marks once the debt of a topic is paid.
func withoutHas(marks outbox.Marks, topic string) outbox.Marks {
	mark, found := marks[topic]
	if !found {
		return marks
	}
	mark.Has = nil
	mark.HasAny = 0
	mark.HasSince = 0
	marks = marks.Clone()
	marks[topic] = mark
	return marks
}

// forgetMarks deals with marks that are older than the last rows. The topics of the kept rows get
// marks that no topic can have, so that the next check finds the true ones in their records.
func (r *relay) forgetMarks(ctx context.Context, sent int64) error {
	finder, keeps := r.table.Archive().(outbox.RowFinder)
	r.Notef("Without those receipts, the relay may miss the restore of a topic that has no kept " +
		"rows, until it has sent another row to it.")
	if !keeps {
		return nil
	}
	topics, err := finder.Topics(ctx)
	if err != nil {
		return err
	}
	views, err := r.view(ctx, topics)
	for name, v := range views {
		mark := resized(r.last.Marks[name], v.checkedTopic, sent)
		cluster, _, _ := strings.Cut(v.id, "/")
		mark.ID = cluster + "/"
		mark.Ends = slices.Repeat([]outbox.End{{Offset: math.MaxInt64}}, len(mark.Ends))
		r.setMark(name, mark)
	}
	return err
}
