package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const topicPrefix = "compare-"

// createTopic creates a uniquely named topic and blocks until all its partitions are readable.
// configs holds alternating keys and values.
func (b *testbed) createTopic(
	ctx context.Context, partitions int, configs ...string,
) (name string, err error) {
	name = fmt.Sprint(topicPrefix, time.Now().UnixNano())
	cl, err := b.dial(ctx)
	if err != nil {
		return "", err
	}
	defer cl.close()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = int32(partitions)
	t.ReplicationFactor = 1
	for i := 0; i+1 < len(configs); i += 2 {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name = configs[i]
		c.Value = &configs[i+1]
		t.Configs = append(t.Configs, c)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 5
	req.TimeoutMillis = int32(requestTimeout.Milliseconds())
	req.Topics = []kmsg.CreateTopicsRequestTopic{t}
	resp, err := cl.roundTrip(req)
	if err != nil {
		return "", err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode); err != nil {
		return "", err
	}
	return name, b.awaitTopic(ctx, cl, name, partitions)
}

// awaitTopic blocks until all partitions of a topic are readable.
func (b *testbed) awaitTopic(ctx context.Context, cl *client, name string, partitions int) error {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 5
	req.ReplicaID = -1
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic = name
	for p := range partitions {
		row := kmsg.NewListOffsetsRequestTopicPartition()
		row.Partition = int32(p)
		row.Timestamp = -1
		row.CurrentLeaderEpoch = -1
		t.Partitions = append(t.Partitions, row)
	}
	req.Topics = append(req.Topics, t)
	for {
		resp, err := cl.roundTrip(req)
		if err != nil {
			return err
		}
		ready := true
		for _, p := range resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			ready = ready && p.ErrorCode == 0
		}
		if ready {
			return nil
		}
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// deleteTopic deletes a topic and blocks until its files are gone, so that the cleanup does not
// disturb the next load.
func (b *testbed) deleteTopic(ctx context.Context, name string) error {
	cl, err := b.dial(ctx)
	if err != nil {
		return err
	}
	defer cl.close()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 5
	req.TimeoutMillis = int32(requestTimeout.Milliseconds())
	req.TopicNames = []string{name}
	resp, err := cl.roundTrip(req)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode); err != nil {
		return err
	}
	return b.awaitRemoval(ctx, name)
}

// awaitRemoval blocks until the topic's directories are gone. It matches by prefix because brokers
// rename a directory before removing it.
func (b *testbed) awaitRemoval(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		found := false
		err := filepath.WalkDir(b.broker.dir, func(_ string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // removed during the walk
			}
			if err == nil && d.IsDir() && strings.HasPrefix(d.Name(), name) {
				found = true
				return fs.SkipAll
			}
			return err
		})
		if err != nil || !found {
			return err
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("wait for removal of %s: %w", name, err)
		}
	}
}
