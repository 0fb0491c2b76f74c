package tools

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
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

// Isolation levels.
const (
	readUncommitted = 0
	readCommitted   = 1
)

const forever = time.Duration(math.MaxInt64)

var errIdle = failure{"no record arrived within --timeout-ms", kerr.RequestTimedOut}

type consumer struct {
	*command
	formatter       *formatter
	pattern         *config.Pattern // from --include, or nil
	member          *member         // nil without a group
	membership      membership      // the protocol of member
	reset           string          // auto.offset.reset
	autoCreate      bool
	excludeInternal bool
	autoCommit      bool
	commitInterval  time.Duration
	metadataAge     time.Duration
	request         kmsg.FetchRequest // without topics
	partitionBytes  int32
	limit           int64 // maximum for count; negative for no limit
	idleTimeout     time.Duration

	assigned  []partition
	positions map[partition]position // just past what was printed or skipped
	count     int64
	round     int // number of completed fetch rounds
	idle      *time.Timer
	printing  bool // idle is stopped, because slow output is not idleness
	refreshed time.Time
	committed time.Time
	warned    bool // the missing topic has been reported
	line      []byte
}

func newConsumer(c *command) (*consumer, error) {
	p := c.properties("command-config", "command-property")
	c.override(p, "isolation.level", "isolation-level")
	r := &consumer{
		command:         c,
		autoCreate:      p.flag("allow.auto.create.topics", true),
		excludeInternal: p.flag("exclude.internal.topics", true),
		autoCommit:      p.flag("enable.auto.commit", true),
		commitInterval:  p.duration("auto.commit.interval.ms", 5*time.Second),
		metadataAge:     p.duration("metadata.max.age.ms", 5*time.Second),
		request:         kmsg.NewFetchRequest(),
		partitionBytes:  p.number("max.partition.fetch.bytes", 1<<20),
		limit:           c.number("max-messages", -1),
		idleTimeout:     forever,
		positions:       map[partition]position{},
	}
	if ms := c.number("timeout-ms", -1); ms >= 0 && ms < forever.Milliseconds() {
		r.idleTimeout = time.Duration(ms) * time.Millisecond
	}
	r.request.MinBytes = p.number("fetch.min.bytes", 1)
	r.request.MaxBytes = p.number("fetch.max.bytes", 50<<20)
	r.request.MaxWaitMillis = p.number("fetch.max.wait.ms", 500)
	if p.choice("isolation.level", "read_uncommitted", "read_committed") == "read_committed" {
		r.request.IsolationLevel = readCommitted
	}
	if c.has("include") {
		var err error
		if r.pattern, err = config.CompilePattern(c.value("include")); err != nil {
			p.failf("--include: %v", err)
		}
	}
	r.configureStart(p)
	id := p.text("group.id", c.value("group"))
	switch {
	case c.has("group") && id != c.value("group"):
		p.failf("The group ids of --group and of the property group.id do not match.")
	case id != "" && c.has("partition"):
		p.failf("Options group and partition cannot be specified together.")
	case id != "":
		r.member, r.membership = newMember(p)
	}
	err := c.connectWith(p, "console-consumer", changeTimeout)
	if r.member != nil {
		r.member.group = c.group(id)
	}
	return r, err
}

// configureStart sets where reading begins.
func (r *consumer) configureStart(p *properties) {
	if r.has("from-beginning") {
		r.reset = "earliest"
		if p.text("auto.offset.reset", r.reset) != r.reset || r.has("offset") {
			p.failf("--from-beginning cannot be combined with --offset or with another " +
				"auto.offset.reset.")
		}
		return
	}
	r.reset = p.choice("auto.offset.reset", "latest", "earliest", "none")
	where := strings.ToLower(cmp.Or(r.value("offset"), "latest"))
	switch offset, err := strconv.ParseUint(where, 10, 63); {
	case !r.has("partition") && r.has("offset"):
		p.failf("The partition is required when offset is specified.")
	case !r.has("partition"):
	case where == "earliest" || where == "latest":
		r.reset = where
	case err != nil:
		p.failf("The provided offset value '%s' is incorrect. Valid values are 'earliest', "+
			"'latest', or a non-negative long.", where)
	default:
		selected := partition{r.value("topic"), int32(r.number("partition", 0))}
		r.positions[selected] = position{int64(offset), -1}
	}
}

func runConsumer(ctx context.Context, c *command) error {
	if len(c.among("topic include")) != 1 {
		return usagef("Exactly one of the following arguments is required: [topic], [include]")
	}
	r, err := newConsumer(c)
	var formatErr error
	r.formatter, formatErr = c.formatter()
	if err := cmp.Or(c.exclusive("partition include"), err, formatErr); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.idle = time.AfterFunc(r.idleTimeout, func() { cancel(errIdle) })
	defer r.idle.Stop()
	for err == nil && r.count != r.limit {
		err = r.poll(ctx)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == errIdle && c.brokers == nil {
		err = failf("No broker responded at %s within --timeout-ms.",
			strings.Join(c.bootstrap, ","))
	} else if err == errIdle {
		c.notef("%s", withException(err))
		err = nil
	}
	if r.member != nil {
		c.retryTimeout = queryTimeout
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*queryTimeout)
		defer cancel()
		err = cmp.Or(r.commit(ctx), err)
		r.membership.leave(ctx)
	}
	c.notef("Processed a total of %d messages", r.count)
	return err
}

// poll brings the assignment up to date and prints what one round of fetches returns.
func (r *consumer) poll(ctx context.Context) error {
	return r.retry(ctx, func() error {
		steps := []func(context.Context) error{
			r.refresh, r.maintainGroup, r.resetPositions, r.fetch,
		}
		for _, step := range steps {
			if err := step(ctx); err != nil {
				r.refreshed = time.Time{}
				return err
			}
		}
		return nil
	})
}

// refresh updates the partitions to read if the metadata is stale.
func (r *consumer) refresh(ctx context.Context) error {
	if time.Since(r.refreshed) < r.metadataAge {
		return nil
	}
	req := allTopics()
	if r.pattern == nil {
		req = namedTopics(r.value("topic"))
		req.AllowAutoTopicCreation = r.autoCreate
	}
	meta, err := r.metadata(ctx, req)
	if err != nil {
		return err
	}
	r.retryTimeout = forever // the address works, so wait out broker restarts
	topics := slices.DeleteFunc(meta.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return r.pattern != nil && (!r.pattern.Match(*t.Topic) || t.IsInternal && r.excludeInternal)
	})
	if err := checkTopics(topics); err != nil {
		return err
	}
	partitions := partitionsOf(topics...)
	if r.has("partition") {
		partitions = slices.DeleteFunc(partitions, func(p partition) bool {
			return int64(p.index) != r.number("partition", 0)
		})
	}
	if len(partitions) > 0 {
		r.refreshed = time.Now()
	} else if !r.warned {
		r.warned = true
		r.notef("Waiting for the topic or partition to be created.")
	}
	if r.member != nil {
		return r.membership.subscribe(ctx, mapSlice(topics, topicName))
	}
	for _, p := range r.assigned {
		if _, exists := slices.BinarySearchFunc(partitions, p, partition.compare); !exists {
			delete(r.positions, p) // a recreated topic has different offsets
		}
	}
	r.assigned = partitions
	return nil
}

// checkTopics returns an error if waiting cannot make one of the topics readable.
func checkTopics(topics []kmsg.MetadataResponseTopic) error {
	for _, t := range topics {
		if err := codeError(t.ErrorCode, nil); err != nil && !kerr.IsRetriable(err) {
			return fmt.Errorf("topic '%s': %w", *t.Topic, err)
		}
	}
	return nil
}

// maintainGroup commits periodically, and rejoins the group after a rebalance.
func (r *consumer) maintainGroup(ctx context.Context) (err error) {
	if r.member == nil || r.member.current.Load() && time.Since(r.committed) < r.commitInterval {
		return nil
	}
	if err := r.commit(ctx); err != nil || r.member.current.Load() {
		return err
	}
	if r.assigned, err = r.membership.join(ctx, r.positions); err != nil {
		return err
	}
	added := r.withoutPosition()
	if added == nil {
		return nil
	}
	req := kmsg.OffsetFetchRequest{RequireStable: true}
	for topic, indexes := range byTopic(added) {
		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{
			Topic: topic, Partitions: indexes,
		})
	}
	committed, err := r.member.committed(ctx, req)
	maps.Copy(r.positions, committed)
	return err
}

// commit commits the positions, but only once everything before them has been written out.
func (r *consumer) commit(ctx context.Context) error {
	if err := r.stdout.Flush(); err != nil || !r.autoCommit {
		return err
	}
	r.committed = time.Now()
	err := r.membership.save(ctx, r.positions)
	if mustRejoin(err) || isFenced(err) ||
		isAny(err, kerr.StaleMemberEpoch, kerr.UnknownTopicOrPartition) {
		r.notef("Warning: offsets were not committed, so records may be read again: %v", err)
		r.member.current.Store(false)
		return nil
	}
	return err
}

func (r *consumer) withoutPosition() (missing []partition) {
	for _, p := range r.assigned {
		if _, ok := r.positions[p]; !ok {
			missing = append(missing, p)
		}
	}
	return missing
}

// resetPositions applies auto.offset.reset to the partitions that have no position.
func (r *consumer) resetPositions(ctx context.Context) error {
	missing := r.withoutPosition()
	timestamp := int64(latest)
	switch {
	case missing == nil:
		return nil
	case r.reset == "none":
		return failf("Undefined offset with no reset policy for partitions: %v", missing)
	case r.reset == "earliest":
		timestamp = earliest
	}
	offsets, err := r.listOffsets(ctx, missing, timestamp, r.request.IsolationLevel)
	for p, offset := range offsets {
		r.positions[p] = position{offset, -1}
	}
	return err
}
