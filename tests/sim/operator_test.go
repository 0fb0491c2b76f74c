package sim

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// ask sends one request to a node from the operator's host.
func ask[R kmsg.Response](s *sim, node int, req kmsg.Request) (resp R, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
	defer cancel()
	return request[R](ctx, s.operator, node, req)
}

// request sends one request on a new connection.
func request[R kmsg.Response](
	ctx context.Context, from *stack, node int, req kmsg.Request,
) (resp R, err error) {
	conn, err := from.dial(ctx, "tcp", hostAddr(node, brokerPort).String())
	if err != nil {
		return resp, err
	}
	client := protocol.NewClient(conn, "operator")
	defer client.Close()
	answer, err := client.Request(ctx, req)
	if err != nil {
		return resp, err
	}
	return answer.(R), nil
}

// failure returns err, or else the first error code in resp.
func failure(resp kmsg.Response, err error) error {
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(firstCode(reflect.ValueOf(resp).Elem()))
}

func firstCode(v reflect.Value) (code int16) {
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.Name == "ErrorCode" {
				code = cmp.Or(code, int16(value.Int()))
			} else {
				code = cmp.Or(code, firstCode(value))
			}
		}
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Index(i).Kind() == reflect.Struct; i++ {
			code = cmp.Or(code, firstCode(v.Index(i)))
		}
	}
	return code
}

// createTopic asks a node to create a topic, which may exist.
func (s *sim) createTopic(name string, node int) error {
	if _, err := s.create(node, name, s.topicConfigs(name)...); err != kerr.TopicAlreadyExists {
		return err
	}
	return nil
}

func (s *sim) create(node int, name string, configs ...string) (id [16]byte, err error) {
	t := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: partitions, ReplicationFactor: int16(s.replicas()),
	}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	resp, err := ask[*kmsg.CreateTopicsResponse](s, node, &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 1000, Topics: []kmsg.CreateTopicsRequestTopic{t},
	})
	err = failure(resp, err)
	if err != nil {
		return id, err
	}
	return resp.Topics[0].TopicID, nil
}

// setConfig removes the key if value is empty.
func (s *sim) setConfig(node int, kind kmsg.ConfigResourceType, name, key, value string) error {
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1}
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}
	if value == "" {
		req.Resources[0].Configs[0].Op = kmsg.IncrementalAlterConfigOpDelete
	}
	return failure(ask[*kmsg.IncrementalAlterConfigsResponse](s, node, req))
}

// produceRequest returns a request with acks=all. The batch is the first of in, if that is not nil.
func produceRequest(
	to topicPartition, in *producer, at time.Time, records ...protocol.Record,
) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Version: 12, Acks: -1, TimeoutMillis: 5000}
	spec := protocol.BatchSpec{
		LeaderEpoch: -1, BaseTimestamp: at.UnixMilli(),
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}
	if in != nil {
		spec.Transactional = in.name != ""
		if spec.Transactional {
			req.TransactionID = &in.name
		}
		spec.ProducerID = in.id
		spec.ProducerEpoch = in.epoch
		spec.BaseSequence = 0
	}
	batch, _ := protocol.AppendBatch(nil, spec, records)
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      to.topic,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: to.partition, Records: batch}},
	}}
	return req
}

// produceAt returns the offset of the request's batch.
func produceAt(
	ctx context.Context, from *stack, node int, req *kmsg.ProduceRequest,
) (int64, error) {
	resp, err := request[*kmsg.ProduceResponse](ctx, from, node, req)
	err = failure(resp, err)
	if err != nil {
		return 0, err
	}
	return resp.Topics[0].Partitions[0].BaseOffset, nil
}

// partitionState returns a partition as the first broker reports it.
func (s *sim) partitionState(tp topicPartition) (p kmsg.MetadataResponseTopicPartition) {
	s.eventually("a broker reports "+tp.String(), func() error {
		t, err := s.topic(s.ctx, s.operator, s.firstBroker(), tp.topic)
		if err == nil {
			p = t.Partitions[tp.partition]
		}
		return err
	})
	return p
}

// topic returns a topic as a node reports it.
func (s *sim) topic(
	ctx context.Context, from *stack, node int, name string,
) (t kmsg.MetadataResponseTopic, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	resp, err := request[*kmsg.MetadataResponse](ctx, from, node, &kmsg.MetadataRequest{
		Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}},
	})
	if err != nil {
		return t, err
	}
	return resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// fetch reads from one replica with read_committed.
func (s *sim) fetch(
	node int, version int16, tp topicPartition, offset int64,
) (p kmsg.FetchResponseTopicPartition, err error) {
	req := kmsg.NewPtrFetchRequest()
	from := kmsg.NewFetchRequestTopicPartition()
	req.Version = version
	req.IsolationLevel = 1
	req.SessionEpoch = -1
	from.Partition = tp.partition
	from.FetchOffset = offset
	from.PartitionMaxBytes = 1 << 24
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: tp.topic, Partitions: []kmsg.FetchRequestTopicPartition{from}},
	}
	resp, err := ask[*kmsg.FetchResponse](s, node, req)
	err = failure(resp, err)
	if err != nil {
		return p, err
	}
	return resp.Topics[0].Partitions[0], nil
}

func (s *sim) metadata(node int) (*kmsg.MetadataResponse, error) {
	return ask[*kmsg.MetadataResponse](s, node, &kmsg.MetadataRequest{Version: 12})
}

// checkHealthy returns an error unless every node serves, and every broker reports all replicas in
// sync, which excludes moves. A node that has restarted knows at least its own registration, so a
// stale answer cannot hide a crash.
func (s *sim) checkHealthy() error {
	for _, n := range s.nodes() {
		if !n.process.Load().serving.Load() {
			return fmt.Errorf("node %d does not serve", n.id)
		}
	}
	brokers := s.brokers()
	for _, n := range brokers {
		resp, err := s.metadata(n.id)
		if err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
		if len(resp.Brokers) < len(brokers) {
			return fmt.Errorf("node %d lists %d brokers", n.id, len(resp.Brokers))
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.Leader < 0 || len(p.ISR) < len(p.Replicas) {
					return fmt.Errorf("node %d reports leader %d and ISR %v of %v for %s-%d",
						n.id, p.Leader, p.ISR, p.Replicas, *t.Topic, p.Partition)
				}
			}
		}
	}
	return nil
}

// stableEnds returns the high watermarks of all partitions, or an error if a transaction is open.
func (s *sim) stableEnds() (map[topicPartition]int64, error) {
	resp, err := s.metadata(s.firstBroker())
	if err != nil {
		return nil, err
	}
	ends := map[topicPartition]int64{}
	for _, t := range resp.Topics {
		if *t.Topic == cycledTopic && s.cycledLost.Load() {
			continue
		}
		for _, p := range t.Partitions {
			tp := topicPartition{*t.Topic, p.Partition}
			var latest [2]int64 // by isolation level
			for level := range latest {
				latest[level], err = s.latest(int(p.Leader), tp, int8(level))
				if err != nil {
					return nil, fmt.Errorf("%v: %w", tp, err)
				}
			}
			if latest[0] != latest[1] {
				return nil, fmt.Errorf("%v is stable up to %d of %d", tp, latest[1], latest[0])
			}
			ends[tp] = latest[0]
		}
	}
	return ends, nil
}

func (s *sim) latest(leader int, tp topicPartition, isolation int8) (int64, error) {
	return s.listOffset(leader, tp, isolation, -1)
}

func (s *sim) listOffset(leader int, tp topicPartition, isolation int8, at int64) (int64, error) {
	resp, err := ask[*kmsg.ListOffsetsResponse](s, leader, &kmsg.ListOffsetsRequest{
		Version: 7, ReplicaID: -1, IsolationLevel: isolation,
		Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: tp.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
				{Partition: tp.partition, CurrentLeaderEpoch: -1, Timestamp: at},
			},
		}},
	})
	if err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	return p.Offset, kerr.ErrorForCode(p.ErrorCode)
}
