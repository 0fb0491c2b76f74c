package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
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

// Types of acknowledgement.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
	ackReject
)

// shareConsumer is a member of a share group. It acknowledges a record only after printing it.
// It sends its heartbeats between fetches: a member that its output blocks loses its locks anyway.
type shareConsumer struct {
	*command
	*group
	formatter *formatter
	request   kmsg.ShareFetchRequest // without topics
	verdict   int8
	left      int64 // records to print; negative for no limit
	count     int64
	lastSeen  time.Time     // of a record
	patience  time.Duration // retryTimeout once the broker has responded

	epoch     int32
	nextBeat  time.Time
	topicID   [16]byte
	assigned  []partition
	sessions  map[string]*shareSession // by leader
	formatted []byte
}

type shareSession struct {
	epoch      int32
	topicID    [16]byte
	partitions []partition
}

func runShareConsumer(ctx context.Context, c *command) error {
	s, err := newShareConsumer(c)
	if err != nil {
		return err
	}
	timeout := c.number("timeout-ms", -1)
	if timeout >= 0 {
		idle := time.Duration(min(timeout, 1<<40)) * time.Millisecond
		c.retryTimeout, s.patience = min(c.retryTimeout, idle), max(changeTimeout, idle)
	}
	for err == nil && s.left != 0 {
		if err = c.retry(ctx, func() error { return s.poll(ctx) }); err == nil && timeout >= 0 &&
			time.Since(s.lastSeen).Milliseconds() > timeout {
			c.notef("%s", withException(errIdle))
			break
		}
	}
	c.retryTimeout = 0
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*queryTimeout)
	defer cancel()
	s.closeSessions(ctx)
	if s.epoch > 0 {
		s.epoch = -1
		_ = s.heartbeat(ctx) // otherwise the session expires
	}
	c.notef("Processed a total of %d messages", s.count)
	return err
}

func newShareConsumer(c *command) (*shareConsumer, error) {
	formatter, formatErr := c.formatter()
	p := c.properties("command-config", "command-property")
	id := p.text("group.id", cmp.Or(c.value("group"), "console-share-consumer"))
	if c.has("group") && id != c.value("group") {
		p.failf("The group ids of --group and of the property group.id do not match.")
	}
	s := &shareConsumer{
		command: c, formatter: formatter, verdict: ackAccept, left: c.number("max-messages", -1),
		lastSeen: time.Now(), patience: forever, sessions: map[string]*shareSession{},
		request: kmsg.ShareFetchRequest{
			GroupID: &id, MemberID: new(protocol.NewUUID().String()),
			MaxWaitMillis: p.number("fetch.max.wait.ms", 500),
			MinBytes:      p.number("fetch.min.bytes", 1),
			MaxBytes:      p.number("fetch.max.bytes", 50<<20),
			MaxRecords:    p.number("max.poll.records", 500),
			// The member must not lock records that it will not print.
			ShareAcquireMode: 1,
		},
	}
	if c.has("release") {
		s.verdict = ackRelease
	} else if c.has("reject") {
		s.verdict = ackReject
	}
	err := cmp.Or(c.require("topic"), c.exclusive("reject release"), formatErr,
		c.connectWith(p, "console-share-consumer", changeTimeout))
	s.group = c.group(id)
	return s, err
}

func (s *shareConsumer) poll(ctx context.Context) (failed error) {
	c := s.command
	if !time.Now().Before(s.nextBeat) {
		meta, err := c.metadata(ctx, namedTopics(s.value("topic")))
		if err != nil {
			return err
		}
		if err := checkTopics(meta.Topics); err != nil {
			return err
		}
		s.topicID, c.retryTimeout = meta.Topics[0].TopicID, s.patience
		if err := s.heartbeat(ctx); err != nil {
			return err
		}
	}
	leaders := c.byLeader(s.assigned)
	if delete(leaders, ""); len(leaders) == 0 {
		s.nextBeat = time.Time{} // an assignment comes only with a heartbeat
		return pause(ctx, c.backoff)
	}
	for address, led := range leaders {
		req := s.request
		req.MaxWaitMillis /= int32(len(leaders))
		err := s.fetch(ctx, address, led, req)
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			err = kerr.LeaderNotAvailable // retry with fresh metadata
		}
		if err != nil {
			s.nextBeat = time.Time{}
		}
		if err != nil && !isTransient(err) || s.left == 0 {
			return err
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

func (s *shareConsumer) heartbeat(ctx context.Context) error {
	req := kmsg.ShareGroupHeartbeatRequest{GroupID: s.id, MemberID: *s.request.MemberID}
	if s.epoch >= 0 {
		req.SubscribedTopicNames = []string{s.value("topic")} // so the response has the assignment
	}
	req.MemberEpoch = s.epoch
	return s.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		err = codeError(resp.ErrorCode, resp.ErrorMessage)
		if s.epoch > 0 && isFenced(err) {
			s.epoch, s.assigned = 0, nil
			return nil
		} else if err != nil {
			return err
		}
		s.epoch = resp.MemberEpoch
		s.nextBeat = time.Now().Add(time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond)
		if resp.Assignment != nil {
			s.assigned = nil
			for _, t := range resp.Assignment.TopicPartitions {
				s.assigned = append(s.assigned, partitionsIn(s.value("topic"), t.Partitions)...)
			}
			slices.SortFunc(s.assigned, partition.compare)
		}
		return nil
	})
}

// fetch acquires records from one leader, prints them and acknowledges them.
func (s *shareConsumer) fetch(
	ctx context.Context, address string, led []partition, req kmsg.ShareFetchRequest,
) error {
	session := s.sessions[address]
	if session == nil || session.topicID != s.topicID || !slices.Equal(session.partitions, led) {
		session = &shareSession{topicID: s.topicID, partitions: led}
	}
	if s.left > 0 {
		req.MaxRecords = int32(min(int64(req.MaxRecords), s.left))
	}
	req.ShareSessionEpoch, req.BatchSize = session.epoch, req.MaxRecords
	req.Topics = []kmsg.ShareFetchRequestTopic{{
		TopicID: s.topicID,
		Partitions: mapSlice(led, func(p partition) kmsg.ShareFetchRequestTopicPartition {
			return kmsg.ShareFetchRequestTopicPartition{Partition: p.index}
		}),
	}}
	delete(s.sessions, address) // after an error, the next fetch opens another
	resp, err := req.RequestWith(ctx, s.command.at(address))
	if err != nil {
		return err
	} else if resp.ErrorCode != 0 {
		return codeError(resp.ErrorCode, resp.ErrorMessage)
	}
	session.advance()
	s.sessions[address] = session
	acks := kmsg.ShareAcknowledgeRequestTopic{TopicID: s.topicID}
	var refused error
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			refused = cmp.Or(refused, codeError(p.ErrorCode, p.ErrorMessage))
			batches, printErr := s.print(&p)
			if err = cmp.Or(err, printErr); batches != nil {
				acks.Partitions = append(acks.Partitions,
					kmsg.ShareAcknowledgeRequestTopicPartition{
						Partition: p.Partition, AcknowledgementBatches: batches,
					})
			}
			if err != nil {
				s.left = 0
			}
		}
	}
	if err := s.stdout.Flush(); err != nil {
		return err
	}
	if acks.Partitions != nil {
		s.lastSeen = time.Now()
		s.acknowledge(context.WithoutCancel(ctx), address, acks)
	}
	return cmp.Or(err, refused)
}

func (s *shareSession) advance() { s.epoch = max(1, s.epoch+1) }

type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// print prints the acquired records of a partition, and returns the acknowledgements up to the last
// of them. Closing the session releases the rest.
func (s *shareConsumer) print(
	p *kmsg.ShareFetchResponseTopicPartition,
) (acks []ackBatch, err error) {
	var stored []storedRecord
	var headers []protocol.BatchHeader // parallel to stored
	err = eachBatch(p.Records, nil, func(batch protocol.Batch, visible bool) (err error) {
		if visible {
			stored, err = appendRecords(stored, batch)
			headers = append(headers,
				slices.Repeat([]protocol.BatchHeader{batch.Header()}, len(stored)-len(headers))...)
		}
		return err
	})
	add := func(first, last int64, verdict int8) {
		if n := len(acks) - 1; n >= 0 && acks[n].LastOffset+1 == first &&
			acks[n].AcknowledgeTypes[0] == verdict {
			acks[n].LastOffset = last
		} else if first <= last {
			acks = append(acks,
				ackBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: []int8{verdict}})
		}
	}
	i := 0
	for _, acquired := range p.AcquiredRecords {
		next := acquired.FirstOffset
		s.formatter.deliveries = int64(acquired.DeliveryCount)
		for ; i < len(stored) && stored[i].offset <= acquired.LastOffset; i++ {
			rec, verdict := &stored[i], s.verdict
			if err != nil || s.left == 0 {
				return acks, err
			} else if rec.offset < next {
				continue
			}
			s.formatted, err = s.formatter.format(s.formatted, p.Partition, &headers[i], rec.Record)
			if err == nil {
				_, _ = s.stdout.Write(s.formatted) // Flush reports a failure
			} else if s.has("reject-message-on-error") {
				s.notef("Error processing message, rejecting this message: %v", err)
				verdict, err = ackReject, nil
			} else {
				return acks, fmt.Errorf("partition %d offset %d: %v", p.Partition, rec.offset, err)
			}
			add(next, rec.offset-1, ackGap)
			add(rec.offset, rec.offset, verdict)
			next, s.count, s.left = rec.offset+1, s.count+1, s.left-1
		}
		if err == nil {
			add(next, acquired.LastOffset, ackGap)
		}
	}
	return acks, err
}

// acknowledge sends acknowledgements once. The records of those that fail are delivered again.
func (s *shareConsumer) acknowledge(
	ctx context.Context, address string, topics ...kmsg.ShareAcknowledgeRequestTopic,
) {
	req := kmsg.ShareAcknowledgeRequest{
		GroupID: s.request.GroupID, MemberID: s.request.MemberID,
		ShareSessionEpoch: s.sessions[address].epoch, Topics: topics,
	}
	s.sessions[address].advance()
	resp, err := req.RequestWith(ctx, s.command.at(address))
	if err == nil {
		err = codeError(resp.ErrorCode, resp.ErrorMessage)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				err = cmp.Or(err, codeError(p.ErrorCode, p.ErrorMessage))
			}
		}
	}
	if err != nil && topics != nil {
		s.notef("Warning: records were not acknowledged, so they may be delivered again: %v", err)
	}
}

func (s *shareConsumer) closeSessions(ctx context.Context) {
	for address, session := range s.sessions {
		session.epoch = -1
		s.acknowledge(ctx, address)
	}
}
