package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreatePartitions handles a CreatePartitions request.
func (c *Controller) CreatePartitions(
	ctx context.Context, req *kmsg.CreatePartitionsRequest,
) *kmsg.CreatePartitionsResponse {
	return c.Metered(nil).CreatePartitions(ctx, req)
}

// CreatePartitions is [Controller.CreatePartitions] within the quota.
func (m Metered) CreatePartitions(
	ctx context.Context, req *kmsg.CreatePartitionsRequest,
) *kmsg.CreatePartitionsResponse {
	decide := func(d *decider) (*kmsg.CreatePartitionsResponse, []record) {
		d.mutations = m.take
		return d.createPartitions(req)
	}
	resp, err := proposeResult(ctx, m.c, decide)
	if err != nil {
		return failCreatePartitions(req, err)
	}
	return resp
}

// createPartitions decides a CreatePartitions request.
func (d *decider) createPartitions(
	req *kmsg.CreatePartitionsRequest,
) (*kmsg.CreatePartitionsResponse, []record) {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	counts := map[string]int{}
	for i := range req.Topics {
		counts[req.Topics[i].Topic]++
	}
	for i := range req.Topics { // as in Kafka, duplicates are listed first
		if name := req.Topics[i].Topic; counts[name] > 1 {
			counts[name] = 0
			resp.Topics = append(resp.Topics,
				createPartitionsResult(name, reject(kerr.InvalidRequest, "Duplicate topic name.")))
		}
	}
	listedOnce := func(t kmsg.CreatePartitionsRequestTopic) bool { return counts[t.Topic] > 0 }
	if req.TimeoutMillis <= 0 && slices.ContainsFunc(req.Topics, listedOnce) {
		return failCreatePartitions(req, kerr.RequestTimedOut), nil
	}
	if err := d.checkAddedPartitions(req, counts); err != nil {
		return failCreatePartitions(req, err), nil
	}
	var records []record
	growth := d.newGrowth()
	for i := range req.Topics {
		t := &req.Topics[i]
		if counts[t.Topic] == 0 {
			continue
		}
		rec, err := d.addPartitions(t)
		err = cmp.Or(err, d.checkNotMirror())
		if err == nil {
			err = growth.addPartitions(len(rec.(partitionsRecord).partitions))
		}
		if err == nil {
			records = append(records, rec)
		}
		resp.Topics = append(resp.Topics, createPartitionsResult(t.Topic, err))
	}
	if req.ValidateOnly {
		return resp, nil
	}
	return resp, records
}

// checkAddedPartitions limits the number of new partitions before any is allocated.
func (d *decider) checkAddedPartitions(
	req *kmsg.CreatePartitionsRequest, counts map[string]int,
) error {
	total := int64(0)
	for i := range req.Topics {
		t := &req.Topics[i]
		if topic := d.im.Topic(t.Topic); topic != nil && counts[t.Topic] > 0 {
			total += max(0, int64(t.Count)-int64(len(topic.Partitions)))
		}
	}
	if total > maxRecordsPerRequest {
		return reject(kerr.PolicyViolation,
			"Excessively large number of additional partitions per request.")
	}
	return nil
}

func (d *decider) addPartitions(t *kmsg.CreatePartitionsRequestTopic) (record, error) {
	topic := d.im.Topic(t.Topic)
	if topic == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	first := len(topic.Partitions)
	switch {
	case int(t.Count) == first:
		return nil, reject(kerr.InvalidPartitions, "Topic already has %d partition(s).", first)
	case int(t.Count) < first:
		return nil, reject(kerr.InvalidPartitions,
			"The topic %s currently has %d partition(s); %d would not be an increase.",
			t.Topic, first, t.Count)
	}
	n := int(t.Count) - first
	factor := len(topic.Partitions[0].target())
	if t.Assignment == nil {
		partitions, err := d.placeRoundRobin(topic.ID, first, n, factor)
		if err != nil {
			return nil, err
		}
		return d.im.added(topic, partitions), nil
	}
	if n != len(t.Assignment) {
		return nil, reject(kerr.InvalidReplicaAssignment,
			"Attempted to add %d additional partition(s), but only %d assignment(s) were "+
				"specified.", n, len(t.Assignment))
	}
	partitions := make([]Partition, n)
	for i := range t.Assignment {
		p, err := d.placeOn(t.Assignment[i].Replicas, first+i, factor)
		if err != nil {
			return nil, err
		}
		partitions[i] = p
	}
	return d.im.added(topic, partitions), nil
}

func (im *Image) added(t *Topic, partitions []Partition) record {
	for i := range partitions {
		partitions[i].LeaderEpoch = im.leastEpoch(t.ID)
	}
	return partitionsRecord{t.ID, int32(len(t.Partitions)), partitions}
}

func createPartitionsResult(name string, err error) kmsg.CreatePartitionsResponseTopic {
	t := kmsg.CreatePartitionsResponseTopic{Topic: name}
	t.ErrorCode, t.ErrorMessage = codeAndMessage(err)
	return t
}

func failCreatePartitions(
	req *kmsg.CreatePartitionsRequest, err error,
) *kmsg.CreatePartitionsResponse {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	for i := range req.Topics {
		resp.Topics = append(resp.Topics, createPartitionsResult(req.Topics[i].Topic, err))
	}
	return resp
}
