package produce

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const (
	batchHeaderBytes = 61
	// The lengths and deltas of a record, and of each header, need at most so many bytes more than
	// kclient.RecordSize counts.
	recordSlack = 24
	headerSlack = 8
)

// admit checks rec against the rules of its topic, and prepares the client for it.
//
// A broker limits a batch after compression, but franz-go limits it before, and fixes that limit
// for the life of a client. So a large record, which fits only after compression, needs a client
// without the limit.
func (w *topicWriter) admit(ctx context.Context, rules *kclient.TopicRules, rec *kgo.Record) error {
	size := kclient.RecordSize(rec) + kclient.BatchOverhead
	large := !rules.Fits(size)
	if large && w.compressor != nil {
		size = w.compressedSize(rec)
	}
	err := rules.CheckWithSize(rec, size)
	switch {
	case err == nil:
	case rules.Fits(size):
		return err
	case w.compressor == nil:
		return fmt.Errorf("%w; --compression may make it fit", err)
	default:
		return fmt.Errorf("after compression, %w", err)
	}
	if large && w.unflushed == nil {
		if err := w.liftLimit(ctx); err != nil {
			return err
		}
	}
	if w.unflushed == nil {
		return nil
	}
	return w.endFullBatch(ctx, rules, rec)
}

// compressedSize returns the size of a batch that has only rec.
func (w *topicWriter) compressedSize(rec *kgo.Record) int {
	r := kmsg.Record{Key: rec.Key, Value: rec.Value}
	for _, h := range rec.Headers {
		r.Headers = append(r.Headers, kmsg.Header(h))
	}
	body := r.AppendTo(nil)[1:] // The first byte is the length, which is still 0.
	plain := append(binary.AppendVarint(nil, int64(len(body))), body...)
	compressed, _ := w.compressor.Compress(new(bytes.Buffer), plain)
	if compressed == nil {
		return batchHeaderBytes + len(plain)
	}
	return batchHeaderBytes + min(len(plain), len(compressed))
}

// liftLimit replaces the client by one that does not limit its batches.
func (w *topicWriter) liftLimit(ctx context.Context) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	w.unflushed = map[*kclient.TopicRules]int{}
	return w.connect()
}

// endFullBatch flushes unless rec fits into one batch with the topic's unflushed records. So a
// large record is alone in its batch, and all other batches fit even if they do not compress.
func (w *topicWriter) endFullBatch(
	ctx context.Context, rules *kclient.TopicRules, rec *kgo.Record,
) error {
	size := kclient.RecordSize(rec) + recordSlack + headerSlack*len(rec.Headers)
	if !rules.Fits(batchHeaderBytes + w.unflushed[rules] + size) {
		if err := w.flush(ctx); err != nil {
			return err
		}
		clear(w.unflushed)
	}
	w.unflushed[rules] += size
	return nil
}

// flush waits until the brokers have all records, or one has failed.
func (w *topicWriter) flush(ctx context.Context) error {
	_ = w.records.Flush(ctx)
	return context.Cause(ctx)
}
