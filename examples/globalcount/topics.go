package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (o options) filesTopic() string    { return o.prefix + "-files" }    // file -> chunk count
func (o options) chunksTopic() string   { return o.prefix + "-chunks" }   // chunks of text
func (o options) splitTopic() string    { return o.prefix + "-split" }    // the stage's position
func (o options) partialsTopic() string { return o.prefix + "-partials" } // word -> batch count
func (o options) totalsTopic() string   { return o.prefix + "-totals" }   // word -> running total

// common returns the options that all clients share.
func (o options) common() []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(strings.Split(o.brokers, ",")...),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}
}

// transactional returns the options of a transactional producer. The id is stable across restarts,
// so the broker can fence an earlier run and abort its open transaction.
func (o options) transactional(id string) []kgo.Opt {
	return append(o.common(),
		kgo.TransactionalID(id),
		kgo.TransactionTimeout(30*time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
}

// createTopics creates the topics whose partition counts the topology then adopts.
func (o options) createTopics(ctx context.Context) error {
	return o.admin(func(adm *kadm.Client) error {
		if err := o.checkLegacy(ctx, adm); err != nil {
			return err
		}
		for topic, partitions := range map[string]int{
			o.filesTopic(): 1, o.chunksTopic(): o.partitions, o.partialsTopic(): o.partitions,
		} {
			resp, err := adm.CreateTopic(ctx, int32(partitions), 1, nil, topic)
			if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
				return fmt.Errorf("create %s: %w %s", topic, err, resp.ErrMessage)
			}
		}
		return nil
	})
}

// awaitTopics is like createTopics, but retries through a broker outage. It returns nil if ctx
// ends.
func (o options) awaitTopics(ctx context.Context) error {
	for ; ctx.Err() == nil; pause(ctx, time.Second) {
		err := o.createTopics(ctx)
		code, refused := errors.AsType[*kerr.Error](err)
		// A broker that is starting or stopping does not count as a replica.
		refused = refused && !code.Retriable && code != kerr.InvalidReplicationFactor
		if err == nil || refused || errors.Is(err, errExpired) {
			return err
		}
		fmt.Fprintf(os.Stderr, "work: %v; trying again\n", err)
	}
	return nil
}

func (o options) deleteTopics(ctx context.Context) error {
	return o.admin(func(adm *kadm.Client) error {
		_, err := adm.DeleteGroups(ctx, o.prefix, o.prefix+"-split", o.prefix+"-add")
		if err != nil {
			return err
		}
		deleted, err := adm.DeleteTopics(ctx, o.filesTopic(), o.chunksTopic(), o.splitTopic(),
			o.partialsTopic(), o.totalsTopic(), o.legacyDeltasTopic(), o.legacyCountsTopic())
		for _, d := range deleted {
			if d.Err != nil && !errors.Is(d.Err, kerr.UnknownTopicOrPartition) {
				return fmt.Errorf("delete %s: %w", d.Topic, d.Err)
			}
		}
		return err
	})
}

func (o options) admin(do func(*kadm.Client) error) error {
	cl, err := kgo.NewClient(o.common()...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return do(kadm.NewClient(cl))
}

// awaitPartitions returns the number of partitions of a topic. It retries until ctx ends.
func (o options) awaitPartitions(ctx context.Context, topic string) (n int, err error) {
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		err := o.admin(func(adm *kadm.Client) error {
			topics, err := adm.ListTopics(ctx, topic)
			n = len(topics[topic].Partitions)
			return err
		})
		if err == nil && n > 0 {
			return n, nil
		}
	}
	return 0, ctx.Err()
}

// readTo calls each for the committed records of a topic, up to its current end.
func (o options) readTo(ctx context.Context, topic string, each func(*kgo.Record)) error {
	var ends kadm.ListedOffsets
	if err := o.admin(func(adm *kadm.Client) (err error) {
		ends, err = adm.ListCommittedOffsets(ctx, topic)
		if err == nil {
			err = ends.Error()
		}
		return err
	}); err != nil {
		return err
	}
	from := map[int32]kgo.Offset{}
	ends.Each(func(l kadm.ListedOffset) {
		if l.Offset > 0 {
			from[l.Partition] = kgo.NewOffset().AtStart()
		}
	})
	if len(from) == 0 {
		return nil
	}
	// A partition ends with a transaction marker, so keep control records to detect the end.
	cl, err := kgo.NewClient(
		append(o.common(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}),
			kgo.KeepControlRecords())...)
	if err != nil {
		return err
	}
	defer cl.Close()
	for len(from) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return err
		}
		if errs := fetches.Errors(); len(errs) > 0 {
			return errs[0].Err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				each(r)
			}
			if r.Offset >= ends[topic][r.Partition].Offset-1 {
				delete(from, r.Partition)
			}
		})
	}
	return nil
}
