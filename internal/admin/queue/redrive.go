package queue

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// Redriving dead-letter records
//
// The records of a dead-letter partition go back in order, in rounds of two transactions. The first
// stores the log ends of the source partitions in the progress record. The second appends the
// records and moves the progress past them. A new run fences the earlier one, which aborts its
// round.
//
// A group that reads uncommitted records receives those of an aborted round too. So the new run
// looks for them from the stored log ends on, by their header, and continues after the last.

const (
	// redrivenHeader marks a record that was put back. Its value is TOPIC-PARTITION@OFFSET of the
	// dead-letter record.
	redrivenHeader = "__dlq.redriven"

	roundRecords = 500
	roundBytes   = 4 << 20
	batchBytes   = 16 << 10

	// clockSkew is how far Kafka lets a timestamp be in the future by default.
	clockSkew = time.Hour
)

// RedriveOptions configure [Redrive].
type RedriveOptions struct {
	DryRun bool // only print what would happen
	Force  bool // also write to compacted topics, and to those that the group does not read
}

type redrive struct {
	*deadLetters
	RedriveOptions
	out     io.Writer
	txn     *kclient.Transactor // nil in a dry run
	readers map[survey.TopicPartition]*kclient.LogReader

	sent map[survey.TopicPartition]int64
	lost map[string][]string // offsets of the originals, by the message to print
}

// Redrive appends a share group's dead-letter records to the partitions that they came
// from, each at most once, and reports to out. When ctx ends, it finishes the current round.
func Redrive(
	ctx context.Context, c *kclient.Client, name string, o RedriveOptions, out io.Writer,
) error {
	if _, err := describeQueue(ctx, c.Group(name)); err != nil {
		return err
	}
	c.RetryTimeout = kclient.TransactionTimeout * 2
	c.Backoff = 10 * time.Millisecond // a transaction waits for the markers of the last
	d, err := openDeadLetters(ctx, c, name)
	if err != nil {
		return err
	}
	if d.topic == "" {
		return fmt.Errorf("%s has no dead-letter topic: its "+
			"errors.deadletterqueue.topic.name is not set", prose.Visible(name))
	}
	r := &redrive{
		deadLetters: d, RedriveOptions: o, out: out,
		sent: map[survey.TopicPartition]int64{}, lost: map[string][]string{},
	}
	err = r.run(ctx)
	if r.txn != nil {
		r.txn.Shutdown()
	}
	r.report(err)
	switch {
	case kclient.IsAny(err, kerr.ProducerFenced, kerr.InvalidProducerEpoch):
		return errors.New("another run has taken over, or this one has stalled: run it again")
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted: run it again for the other records")
	case err == nil && len(r.lost) > 0:
		return errors.New("some records no longer exist")
	}
	return err
}

func (r *redrive) run(ctx context.Context) error {
	switch err := r.load(ctx, kclient.ReadCommitted); {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("the dead-letter topic %s does not exist", r.topic)
	case err != nil || len(r.sources()) == 0:
		return err
	}
	if err := r.checkSources(ctx); err != nil {
		return err
	}
	if !r.DryRun {
		if err := r.takeOver(ctx); err != nil {
			return err
		}
	}
	for _, part := range r.partitions {
		err := r.skipDelivered(ctx, part)
		for err == nil && len(part.pending) > 0 {
			err = ctx.Err()
			if err == nil {
				err = r.round(context.WithoutCancel(ctx), part)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sources returns the topics that the dead-letter records come from.
func (r *redrive) sources() []string {
	topics := map[string]bool{}
	for _, part := range r.partitions {
		for _, l := range part.pending {
			topics[l.source.Topic] = true
		}
	}
	return slices.Sorted(maps.Keys(topics))
}

// checkSources refuses topics that the group does not read, since anyone who may write to the
// dead-letter topic could name them, and compacted ones.
func (r *redrive) checkSources(ctx context.Context) error {
	offsets, err := r.client.Group(r.group).Offsets(ctx, survey.ShareGroup)
	if err != nil || r.Force {
		return err
	}
	read := kclient.ByTopic(kclient.SortedPartitions(offsets))
	for _, topic := range r.sources() {
		switch settings, err := readSettings(ctx, r.client, kmsg.ConfigResourceTypeTopic, topic); {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
		case err != nil:
			return err
		case read[topic] == nil:
			return fmt.Errorf("dead-letter records name the topic %s, which %s does not read: "+
				"pass --force to write to it", topic, prose.Visible(r.group))
		case strings.Contains(settings["cleanup.policy"], "compact"):
			return fmt.Errorf("%s is compacted, so an old record would replace newer ones with "+
				"its key: pass --force to accept that", topic)
		}
	}
	return nil
}

// takeOver fences other runs, and then reads the progress that they have made.
func (r *redrive) takeOver(ctx context.Context) (err error) {
	if err := r.createProgressTopic(ctx); err != nil {
		return fmt.Errorf("creating %s: %w", r.progressPartition().Topic, err)
	}
	id := r.group + "-redrive"
	r.txn, err = r.client.OpenBatchTransactor(ctx, id)
	if err != nil {
		return fmt.Errorf("transactional id %s: %w", prose.Visible(id), err)
	}
	if err := r.load(ctx, kclient.ReadUncommitted); err != nil {
		return err
	}
	return r.checkSources(ctx)
}

func (r *redrive) createProgressTopic(ctx context.Context) error {
	name := r.progressPartition().Topic
	return r.client.Retry(ctx, func() error {
		meta, err := r.client.Metadata(ctx, kclient.NamedTopics(name, r.topic))
		if err != nil || meta.Topics[1].ErrorCode == 0 || len(meta.Topics[0].Partitions) == 0 {
			return err
		}
		replicas := int16(len(meta.Topics[0].Partitions[0].Replicas))
		err = survey.CreateTopic(ctx, r.client.Nodes(), name, 1, replicas,
			map[string]string{"cleanup.policy": "compact"})
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return kclient.PlainError(err)
		}
		return kerr.LeaderNotAvailable // until the metadata has the topic
	})
}

// skipDelivered drops the dead-letter records that an aborted round has delivered to the group.
func (r *redrive) skipDelivered(ctx context.Context, part *dlqPartition) error {
	if r.isolation == kclient.ReadCommitted {
		return nil
	}
	next := part.progress.Next
	for topic, ends := range part.progress.Sending {
		for index, from := range ends {
			reader := kclient.LogReader{Client: r.client,
				Partition: kclient.PartitionOf(topic, index)}
			end, err := r.client.LogEnd(ctx, reader.Partition, kclient.ReadUncommitted)
			if err == nil {
				err = reader.Scan(ctx, from, end, func(rec *kgo.Record) error {
					text, ok := strings.CutPrefix(kclient.Header(rec, redrivenHeader),
						part.String()+"@")
					if at, err := strconv.ParseInt(text, 10, 64); ok && err == nil &&
						part.holds(at, reader.Partition) {
						next = max(next, at+1)
					}
					return nil
				})
			}
			if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return err
			}
		}
	}
	if next == part.progress.Next {
		return nil
	}
	n := len(part.pending)
	part.pending = slices.DeleteFunc(part.pending, func(l deadLetter) bool { return l.at < next })
	fmt.Fprintf(r.out, "An interrupted run has already delivered %s.\n",
		prose.Count(n-len(part.pending), "dead-letter record"))
	return r.save(ctx, part, progress{Next: next})
}

// holds reports whether the record at an offset is pending and comes from source.
func (part *dlqPartition) holds(at int64, source survey.TopicPartition) bool {
	i, found := slices.BinarySearchFunc(part.pending, at,
		func(l deadLetter, at int64) int { return cmp.Compare(l.at, at) })
	return found && part.pending[i].source == source
}

// save commits the progress of a dead-letter partition, together with the records sent since the
// last commit.
func (r *redrive) save(ctx context.Context, part *dlqPartition, p progress) error {
	part.progress = p
	if r.DryRun {
		return nil
	}
	value, err := json.Marshal(p)
	if err == nil {
		err = r.txn.Send(ctx, r.progressPartition(),
			kgo.Record{Key: []byte(part.key), Value: value})
	}
	if err != nil {
		return err
	}
	return r.txn.Commit(ctx)
}

// A batch holds consecutive records with the same source.
type batch struct {
	to      survey.TopicPartition
	records []kgo.Record
	bytes   int
}

// round puts back the first pending records of a partition.
func (r *redrive) round(ctx context.Context, part *dlqPartition) error {
	batches, n, err := r.pack(ctx, part)
	if err != nil {
		return err
	}
	if !r.DryRun {
		if err := r.send(ctx, part, batches); err != nil {
			return err
		}
	}
	if err := r.save(ctx, part, progress{Next: part.pending[n-1].at + 1}); err != nil {
		return err
	}
	for _, p := range batches {
		r.sent[p.to] += int64(len(p.records))
	}
	part.pending = part.pending[n:]
	return nil
}

// pack restores the first n pending records of a partition.
func (r *redrive) pack(
	ctx context.Context, part *dlqPartition,
) (batches []batch, n int, err error) {
	r.readers = map[survey.TopicPartition]*kclient.LogReader{}
	for total := 0; n < min(len(part.pending), roundRecords) && total < roundBytes; n++ {
		l := part.pending[n]
		rec, err := r.restore(ctx, part, l)
		if err != nil {
			return nil, 0, err
		}
		if rec == nil {
			continue
		}
		size := kclient.RecordSize(rec)
		if k := len(batches); k == 0 || batches[k-1].to != l.source ||
			batches[k-1].bytes+size > batchBytes {
			batches = append(batches, batch{to: l.source})
		}
		p := &batches[len(batches)-1]
		p.records = append(p.records, *rec)
		p.bytes += size
		total += size
	}
	return batches, n, nil
}

func (r *redrive) send(ctx context.Context, part *dlqPartition, batches []batch) (err error) {
	ends := map[string]map[int32]int64{}
	for _, p := range batches {
		if ends[p.to.Topic] == nil {
			ends[p.to.Topic] = map[int32]int64{}
		}
		if _, known := ends[p.to.Topic][p.to.Partition]; !known && err == nil {
			ends[p.to.Topic][p.to.Partition],
				err = r.client.LogEnd(ctx, p.to, kclient.ReadUncommitted)
		}
	}
	if err == nil {
		err = r.save(ctx, part, progress{part.progress.Next, ends})
	}
	for i := 0; i < len(batches) && err == nil; i++ {
		err = r.txn.Send(ctx, batches[i].to, batches[i].records...)
	}
	return err
}

func (r *redrive) read(
	ctx context.Context, p survey.TopicPartition, offset int64,
) (*kgo.Record, error) {
	if r.readers[p] == nil {
		r.readers[p] = &kclient.LogReader{Client: r.client, Partition: p}
	}
	return r.readers[p].At(ctx, offset)
}

// restore returns the record to append for a dead-letter record, or nil if it is lost. It prefers
// the original, because the copy has no headers.
func (r *redrive) restore(
	ctx context.Context, part *dlqPartition, l deadLetter,
) (*kgo.Record, error) {
	lose := func(why string) (*kgo.Record, error) {
		sentence := fmt.Sprintf("%s, because %s", l.source, why)
		r.lost[sentence] = append(r.lost[sentence], fmt.Sprint(l.offset))
		return nil, nil
	}
	original, err := r.read(ctx, l.source, l.offset)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return lose("that partition no longer exists")
	}
	if err != nil {
		return nil, err
	}
	copied, err := r.read(ctx, part.TopicPartition, l.at)
	if err != nil {
		return nil, err
	}
	// If the topic has been created again, another record has the offset.
	hasCopy := copied != nil && (copied.Key != nil || copied.Value != nil)
	switch {
	case hasCopy && (original == nil || !bytes.Equal(original.Key, copied.Key) ||
		!bytes.Equal(original.Value, copied.Value)):
		original = &kgo.Record{Key: copied.Key, Value: copied.Value}
	case original == nil || !hasCopy && original.Timestamp.After(l.timestamp.Add(clockSkew)):
		return lose("the log no longer has the original and there is no copy")
	}
	headers := slices.DeleteFunc(slices.Clone(original.Headers),
		func(h kgo.RecordHeader) bool { return h.Key == redrivenHeader })
	return &kgo.Record{
		Key: original.Key, Value: original.Value,
		Headers: append(headers, kgo.RecordHeader{
			Key: redrivenHeader, Value: fmt.Appendf(nil, "%s@%d", part.TopicPartition, l.at),
		}),
	}, nil
}

func (r *redrive) report(err error) {
	put := "Put"
	skipped := "Skipped"
	see := "see"
	if r.DryRun {
		put = "Would put"
		skipped = "Would skip"
		see = "would see"
	}
	for _, p := range kclient.SortedPartitions(r.sent) {
		fmt.Fprintf(r.out, "%s %s back into %s.\n",
			put, prose.Count(r.sent[p], "dead-letter record"), p)
	}
	for _, sentence := range slices.Sorted(maps.Keys(r.lost)) {
		offsets := r.lost[sentence]
		fmt.Fprintf(r.out, "%s %s of %s: offset %s.\n", skipped,
			prose.Count(len(offsets), "dead-letter record"), sentence, prose.Abridge(offsets))
	}
	if len(r.sent) > 0 {
		topics := kclient.ByTopic(kclient.SortedPartitions(r.sent))
		fmt.Fprintf(r.out, "Other groups that read %s %s these records again, too.\n",
			prose.Abridge(slices.Sorted(maps.Keys(topics))), see)
	} else if len(r.lost) == 0 && err == nil {
		fmt.Fprintf(r.out, "%s has no dead-letter records to put back.\n", prose.Visible(r.group))
	}
}
