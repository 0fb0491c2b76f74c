package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/sleep"
	"oncelog/protocol"
	"oncelog/survey"
)

const shareConsumerHelp = `Usage: kafka-console-share-consumer --bootstrap-server HOST:PORT --topic T

Prints the records that a share group hands to this member. A new group starts
at the end of the topic, unless its share.auto.offset.reset says otherwise.

Options:
  --topic TOPIC                  the topic to read
  --group GROUP                  the share group (console-share-consumer)
  --max-messages N               exit after this many records
  --timeout-ms LONG              exit when no record arrives for this long
  --release                      release each record, for another delivery
  --reject                       reject each record
  --reject-message-on-error      reject records that cannot be deserialized
  --property, --formatter-property KEY=VALUE...
                                 as for kafka-console-consumer; print.delivery
  --formatter-config FILE        the same, from a file
  --formatter CLASS              only Kafka's DefaultMessageFormatter
  --key-deserializer CLASS       one of Kafka's for strings and numbers
  --value-deserializer CLASS     the same for values
  --consumer-property, --command-property KEY=VALUE...
                                 a client property
  --consumer-config, --command-config FILE
                                 the same, from a file
` + commonHelp

// shareConsumer is a member of a share group. It acknowledges a record only after printing it.
type shareConsumer struct {
	*printer
	groupName string
	opts      []kgo.Opt
	verdict   kgo.AckStatus
	records   *kclient.RecordClient

	// These belong to OnFetchRecordBuffered until the client is closed.
	finish   context.CancelFunc // ends the polling
	finished bool
	err      error
}

func runShareConsumer(ctx context.Context, c *command) error {
	out, formatErr := c.printer()
	s := &shareConsumer{printer: out, verdict: kgo.AckAccept}
	if c.has("release") {
		s.verdict = kgo.AckRelease
	} else if c.has("reject") {
		s.verdict = kgo.AckReject
	}
	p := c.properties("command-config", "command-property")
	s.groupName = c.groupID(p, "console-share-consumer")
	perFetch := int64(max(p.Number("max.poll.records", 500), 1))
	if s.limit > 0 {
		perFetch = min(perFetch, s.limit)
	}
	// The strict mode fetches only during a poll, and one response at a time.
	s.opts = append(fetchOptions(p), kgo.ShareGroup(s.groupName),
		kgo.ShareMaxRecords(int32(perFetch)), kgo.ShareMaxRecordsStrict(), kgo.WithHooks(s),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				c.warnf("Warning: records were not acknowledged, so they may be delivered "+
					"again: %v", kclient.PlainError(err))
			}
		}))
	err := cmp.Or(c.require("topic"), c.exclusive("reject release"), formatErr,
		c.connectWith(p, "console-share-consumer", kclient.ChangeTimeout))
	if err != nil {
		return err
	}
	return s.run(ctx, s.consume)
}

func (s *shareConsumer) consume(ctx context.Context) error {
	topic := s.value("topic")
	meta, err := s.Metadata(ctx, kclient.NamedTopics(topic))
	if err == nil {
		err = checkTopics(meta.Topics)
	}
	if err == nil {
		err = s.prepareGroup(ctx, meta.Topics[0])
	}
	if err == nil {
		s.records, err = s.OpenRecords(append(s.opts, kgo.ConsumeTopics(topic))...)
	}
	if err != nil {
		return err
	}
	ctx, s.finish = context.WithCancel(ctx)
	defer s.finish()
	for err == nil {
		fetches := s.records.PollFetches(ctx)
		err = s.records.PollError(ctx, fetches)
		if errors.Is(fetches.Err(), kerr.UnknownTopicID) {
			s.records.PurgeTopicsFromConsuming(topic) // The topic may have been created again.
			s.records.AddConsumeTopics(topic)
		}
	}
	s.records.Shutdown()
	if s.finished {
		return s.err
	}
	return err
}

// prepareGroup joins a group that has not read the topic yet, waits until the broker has created
// the state for it, and leaves. franz-go would get its first assignment a whole heartbeat interval
// later, and it retries forever if a group of another type has the name.
func (s *shareConsumer) prepareGroup(ctx context.Context, topic kmsg.MetadataResponseTopic) error {
	g := s.Group(s.groupName)
	ready := func() bool {
		offsets, _ := g.Offsets(ctx, survey.ShareGroup) // the heartbeat reports errors
		_, found := offsets[kclient.PartitionOf(*topic.Topic, 0)]
		return found
	}
	req := kmsg.ShareGroupHeartbeatRequest{
		GroupID: g.ID, MemberID: protocol.NewUUID().String(),
		SubscribedTopicNames: []string{*topic.Topic},
	}
	heartbeat := func(to kclient.Endpoint) error {
		resp, err := req.RequestWith(context.WithoutCancel(ctx), to)
		if err != nil {
			return err
		}
		return kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
	}
	if ready() {
		return nil
	}
	if err := g.Do(ctx, heartbeat); err != nil {
		return err
	}
	for end := time.Now().Add(kclient.QueryTimeout); len(topic.Partitions) > 0 &&
		time.Now().Before(end) &&
		!ready() && sleep.For(ctx, s.Backoff); {
	}
	req.MemberEpoch = -1
	req.SubscribedTopicNames = nil
	return g.Do(ctx, heartbeat)
}

// OnFetchRecordBuffered implements kgo.HookFetchRecordBuffered. It prints and acknowledges a record
// before the poll returns. By then the next fetch may have begun, and would count a delivery for
// records after the last one that is printed.
func (s *shareConsumer) OnFetchRecordBuffered(r *kgo.Record) {
	if s.finished {
		return // the paused client releases it
	}
	s.idle.Stop()
	defer s.idle.Reset(s.idleTimeout)
	verdict := s.verdict
	switch err := s.print(r); {
	case err == nil:
		s.err = s.stdout.Flush()
	case s.has("reject-message-on-error"):
		s.notef("Error processing message, rejecting this message: %v", err)
		verdict = kgo.AckReject
	default:
		s.err = fmt.Errorf("partition %d offset %d: %v", r.Partition, r.Offset, err)
	}
	if s.err == nil {
		r.Ack(verdict)
		s.count++
	}
	s.finished = s.err != nil || s.count == s.limit
	if s.finished {
		s.records.PauseFetchTopics(r.Topic)
		s.finish()
	}
}
