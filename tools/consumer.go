package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/kclient"
	"oncelog/internal/sleep"
)

const consumerHelp = `Usage: kafka-console-consumer --bootstrap-server HOST:PORT --topic TOPIC

Prints records to standard output.

Options:
  --topic TOPIC                  the topic to read
  --include PATTERN              the topics to read, as a regular expression
  --group GROUP                  join this group and commit offsets
  --from-beginning               without a committed offset, read from the start
  --partition N                  read only this partition
  --offset OFFSET                with --partition: a number, earliest or latest
  --max-messages N               exit after this many records
  --timeout-ms LONG              exit when no record arrives for this long
  --isolation-level LEVEL        read_uncommitted (default) or read_committed
  --property, --formatter-property KEY=VALUE...
                                 what to print: print.timestamp, print.key,
                                 print.partition, print.offset, print.epoch,
                                 print.headers, print.value, key.separator,
                                 line.separator, headers.separator,
                                 null.literal, key.deserializer,
                                 value.deserializer, headers.deserializer
  --formatter-config FILE        the same, from a file
  --formatter CLASS              only Kafka's DefaultMessageFormatter
  --key-deserializer CLASS       one of Kafka's for strings and numbers
  --value-deserializer CLASS     the same for values
  --skip-message-on-error        skip records that cannot be deserialized
  --consumer-property, --command-property KEY=VALUE...
                                 a client property
  --consumer.config, --command-config FILE
                                 the same, from a file
` + commonHelp

type consumer struct {
	*printer
	pattern         *config.Pattern // from --include, or nil
	group           string          // "" for none
	classic         bool            // the group uses the classic protocol
	reset           string          // auto.offset.reset
	start           *kgo.Offset     // from --offset, or nil
	isolation       int8
	autoCreate      bool
	excludeInternal bool
	autoCommit      bool
	commitInterval  time.Duration
	metadataAge     time.Duration
	opts            []kgo.Opt

	records      *kclient.RecordClient
	decompressor kclient.Decompressor
	topicIDs     map[string][16]byte // of the topics being read; owned by watchTopics
}

func runConsumer(ctx context.Context, c *command) error {
	if len(c.among("topic include")) != 1 {
		return usagef("Exactly one of the following arguments is required: [topic], [include]")
	}
	out, formatErr := c.printer()
	r, err := newConsumer(out)
	if err := cmp.Or(c.exclusive("partition include"), err, formatErr); err != nil {
		return err
	}
	return r.run(ctx, r.consume)
}

func newConsumer(c *printer) (*consumer, error) {
	p := c.properties("command-config", "command-property")
	c.override(p, "isolation.level", "isolation-level")
	r := &consumer{
		printer:         c,
		autoCreate:      p.Flag("allow.auto.create.topics", true),
		excludeInternal: p.Flag("exclude.internal.topics", true),
		autoCommit:      p.Flag("enable.auto.commit", true),
		commitInterval:  p.Duration("auto.commit.interval.ms", 5*time.Second),
		metadataAge:     p.MetadataAge(5 * time.Second),
		topicIDs:        map[string][16]byte{},
	}
	if p.Choice("isolation.level", "read_uncommitted", "read_committed") == "read_committed" {
		r.isolation = kclient.ReadCommitted
	}
	if c.has("include") {
		var err error
		r.pattern, err = config.CompilePattern(c.value("include"))
		if err != nil {
			p.Failf("--include: %v", err)
		}
	}
	r.configureStart(p)
	r.opts = append(fetchOptions(p),
		kgo.FetchMaxPartitionBytes(p.Number("max.partition.fetch.bytes", 1<<20)),
		kgo.FetchIsolationLevel(kclient.IsolationLevel(r.isolation)),
		kgo.MetadataMaxAge(r.metadataAge),
		kgo.ConsumeResetOffset(offsetFor(r.reset)), kgo.WithDecompressor(&r.decompressor),
		kgo.KeepControlRecords()) // to commit past them
	r.group = c.groupID(p, "")
	if r.group != "" && c.has("partition") {
		p.Failf("Options group and partition cannot be specified together.")
	} else if r.group != "" {
		r.opts = append(r.opts, r.groupOptions(p)...)
	}
	return r, c.connectWith(p, "console-consumer", kclient.ChangeTimeout)
}

// offsetFor translates a value of auto.offset.reset.
func offsetFor(reset string) kgo.Offset {
	switch reset {
	case "earliest":
		return kgo.NewOffset().AtStart()
	case "latest":
		return kgo.NewOffset().AtEnd()
	}
	return kgo.NoResetOffset()
}

// configureStart sets where reading begins.
func (r *consumer) configureStart(p *kclient.Properties) {
	if r.has("from-beginning") {
		r.reset = "earliest"
		if p.Text("auto.offset.reset", r.reset) != r.reset || r.has("offset") {
			p.Failf("--from-beginning cannot be combined with --offset or with another " +
				"auto.offset.reset.")
		}
		return
	}
	r.reset = p.Choice("auto.offset.reset", "latest", "earliest", "none")
	where := strings.ToLower(cmp.Or(r.value("offset"), "latest"))
	switch offset, err := strconv.ParseUint(where, 10, 63); {
	case !r.has("partition") && r.has("offset"):
		p.Failf("The partition is required when offset is specified.")
	case !r.has("partition"):
	case where == "earliest" || where == "latest":
		r.reset = where
	case err != nil:
		p.Failf("The provided offset value '%s' is incorrect. Valid values are 'earliest', "+
			"'latest', or a non-negative long.", where)
	default:
		r.start = new(kgo.NewOffset().At(int64(offset)))
	}
}

func (r *consumer) consume(ctx context.Context) error {
	topics, err := r.awaitTopics(ctx)
	if err != nil {
		return err
	}
	if r.reset == "none" && r.group == "" && r.start == nil {
		return errNoOffset(kclient.PartitionsOf(topics...)...)
	}
	r.records, err = r.OpenRecords(r.opts...)
	if err != nil {
		return err
	}
	r.subscribe(topics)
	var watcher sync.WaitGroup
	watcher.Go(r.watchTopics)
	defer watcher.Wait()
	defer r.records.Leave(r.classic)
	for err == nil && r.count != r.limit {
		err = r.poll(ctx)
	}
	if r.group != "" && r.autoCommit {
		err = cmp.Or(r.commit(), err)
	}
	return err
}

// poll prints the next records. It marks them for a commit only once they have been written.
func (r *consumer) poll(ctx context.Context) (err error) {
	fetches := r.records.PollFetches(ctx)
	defer r.records.AllowRebalance()
	r.decompressor.Used.Store(0)
	records := fetches.Records()
	done := 0
	if slices.ContainsFunc(records, func(rec *kgo.Record) bool { return !rec.Attrs.IsControl() }) {
		r.idle.Stop()
		defer r.idle.Reset(r.idleTimeout)
	}
	for ; done < len(records) && r.count != r.limit; done++ {
		rec := records[done]
		if rec.Attrs.IsControl() {
			continue
		}
		err = r.print(rec)
		if err != nil {
			err = fmt.Errorf("%s-%d at offset %d: %v", rec.Topic, rec.Partition, rec.Offset, err)
			if !r.has("skip-message-on-error") {
				break
			}
			r.notef("Error processing message, skipping this message: %v", err)
			err = nil
		}
		r.count++
	}
	if err := r.stdout.Flush(); err != nil {
		return err
	}
	r.records.MarkCommitRecords(records[:done]...)
	if err != nil || r.count == r.limit {
		return err
	}
	for _, e := range fetches.Errors() {
		if errors.Is(e.Err, kerr.OffsetOutOfRange) { // only with auto.offset.reset=none
			return errNoOffset(kclient.PartitionOf(e.Topic, e.Partition))
		}
	}
	return r.records.PollError(ctx, fetches)
}

func (r *consumer) topicsRequest() *kmsg.MetadataRequest {
	if r.pattern != nil {
		return kclient.AllTopics()
	}
	req := kclient.NamedTopics(r.value("topic"))
	req.AllowAutoTopicCreation = r.autoCreate
	return req
}

// selectTopics returns the topics that the command line selects and that can be read.
func (r *consumer) selectTopics(all []kmsg.MetadataResponseTopic) []kmsg.MetadataResponseTopic {
	return slices.DeleteFunc(all, func(t kmsg.MetadataResponseTopic) bool {
		return t.Topic == nil || int64(len(t.Partitions)) <= r.number("partition", 0) ||
			r.pattern != nil && (!r.pattern.Match(*t.Topic) || t.IsInternal && r.excludeInternal)
	})
}

// awaitTopics blocks until there is something to read.
func (r *consumer) awaitTopics(ctx context.Context) ([]kmsg.MetadataResponseTopic, error) {
	for first := true; ; first = false {
		meta, err := r.Metadata(ctx, r.topicsRequest())
		if err != nil {
			return nil, err
		}
		if err := checkTopics(meta.Topics); err != nil && r.pattern == nil {
			return nil, err
		}
		if topics := r.selectTopics(meta.Topics); len(topics) > 0 {
			return topics, nil
		}
		if first {
			r.notef("Waiting for the topic or partition to be created.")
		}
		r.RetryTimeout = forever // the address works, so wait out broker restarts
		if !sleep.For(ctx, r.Backoff) {
			return nil, ctx.Err()
		}
	}
}

// watchTopics subscribes to new topics until the client is closed. franz-go's own patterns cannot
// select internal topics, and it does not read a topic that was deleted and created again.
func (r *consumer) watchTopics() {
	for ctx := r.records.Lifetime; sleep.For(ctx, r.metadataAge); {
		if meta, err := r.topicsRequest().RequestWith(ctx, r.records); err == nil {
			r.subscribe(r.selectTopics(meta.Topics))
		}
	}
}

func (r *consumer) subscribe(topics []kmsg.MetadataResponseTopic) {
	deleted := maps.Clone(r.topicIDs)
	for _, t := range topics {
		name := *t.Topic
		delete(deleted, name)
		id, known := r.topicIDs[name]
		if known && id == t.TopicID {
			continue
		}
		if known {
			r.records.PurgeTopicsFromConsuming(name)
		}
		r.topicIDs[name] = t.TopicID
		if !r.has("partition") {
			r.records.AddConsumeTopics(name)
			continue
		}
		r.records.AddConsumePartitions(map[string]map[int32]kgo.Offset{
			name: {int32(r.number("partition", 0)): *cmp.Or(r.start, new(offsetFor(r.reset)))},
		})
		r.start = nil
	}
	if r.pattern != nil { // franz-go would request their metadata again and again
		for name := range deleted {
			r.records.PurgeTopicsFromConsuming(name)
			delete(r.topicIDs, name)
		}
	}
}
