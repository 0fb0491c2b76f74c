package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// ask sends one request to a node from the operator's host.
func ask[R kmsg.Response](s *sim, node int, req kmsg.Request) (resp R, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
	defer cancel()
	conn, err := s.operator.dial(ctx, "tcp", hostAddr(node, brokerPort).String())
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

func (s *sim) metadata(node int) (*kmsg.MetadataResponse, error) {
	return ask[*kmsg.MetadataResponse](s, node, &kmsg.MetadataRequest{Version: 12})
}

// whole returns an error unless every node serves, and reports all replicas in sync. A node that
// has restarted knows at least its own registration, so a stale answer cannot hide a crash.
func (s *sim) whole() error {
	for _, n := range s.nodes {
		if !n.process.Load().serving.Load() {
			return fmt.Errorf("node %d does not serve", n.id)
		}
	}
	for _, n := range s.nodes {
		resp, err := s.metadata(n.id)
		if err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
		if len(resp.Brokers) < s.size {
			return fmt.Errorf("node %d lists %d brokers", n.id, len(resp.Brokers))
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.Leader < 0 || len(p.ISR) < s.replicas() {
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
	resp, err := s.metadata(1)
	if err != nil {
		return nil, err
	}
	ends := map[topicPartition]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			tp := topicPartition{*t.Topic, p.Partition}
			var latest [2]int64 // by isolation level
			for level := range latest {
				if latest[level], err = s.latest(int(p.Leader), tp, int8(level)); err != nil {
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
	resp, err := ask[*kmsg.ListOffsetsResponse](s, leader, &kmsg.ListOffsetsRequest{
		Version: 7, ReplicaID: -1, IsolationLevel: isolation,
		Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: tp.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
				{Partition: tp.partition, CurrentLeaderEpoch: -1, Timestamp: -1},
			},
		}},
	})
	if err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	return p.Offset, kerr.ErrorForCode(p.ErrorCode)
}
