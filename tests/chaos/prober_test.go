//go:build chaos

package chaos

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// A prober writes to the nodes directly. The proxies would look up the dialer of each connection,
// which takes longer than a recovery.
type prober struct {
	metadataNode int32 // the healthy node that names the leaders
	nodes        []*brokertest.Node
	ids          atomic.Int64 // numbers the transactional ids

	mu   sync.Mutex
	idle [3][]*protocol.Client
}

// longestGap starts an attempt in each interval, so that no client's timeout counts.
func longestGap(ctx context.Context, attempt func(context.Context) error) (gap time.Duration) {
	var mu sync.Mutex
	var writes sync.WaitGroup
	last := time.Now()
	for ; ctx.Err() == nil; workload.Wait(ctx, *interval) {
		writes.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			if attempt(ctx) == nil {
				mu.Lock()
				defer mu.Unlock()
				gap = max(gap, time.Since(last))
				last = time.Now()
			}
		})
	}
	writes.Wait()
	return max(gap, time.Since(last))
}

// commit runs a transaction of one record, with a new id of the given coordinator partition.
func (p *prober) commit(ctx context.Context, shard, index int32) error {
	id := ""
	for id == "" || protocol.CoordinatorPartition(id, probePartitions) != shard {
		id = fmt.Sprint("probe-", p.ids.Add(1))
	}
	resp, err := p.request(ctx, p.metadataNode,
		&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: id})
	if err != nil {
		return err
	}
	found := resp.(*kmsg.FindCoordinatorResponse)
	if found.ErrorCode != 0 {
		return kerr.ErrorForCode(found.ErrorCode)
	}
	resp, err = p.request(ctx, found.NodeID, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 60000,
		ProducerID: -1, ProducerEpoch: -1,
	})
	if err != nil {
		return err
	}
	producer := resp.(*kmsg.InitProducerIDResponse)
	if producer.ErrorCode != 0 {
		return kerr.ErrorForCode(producer.ErrorCode)
	}
	if err := p.write(ctx, index, &id, producer.ProducerID); err != nil {
		return err
	}
	resp, err = p.request(ctx, found.NodeID, &kmsg.EndTxnRequest{
		Version: 5, TransactionalID: id, ProducerID: producer.ProducerID, Commit: true,
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.EndTxnResponse).ErrorCode)
}

// write appends a record with acks=all. It is a new producer's first, unless txn is nil.
func (p *prober) write(ctx context.Context, index int32, txn *string, producer int64) error {
	resp, err := p.request(ctx, p.metadataNode, &kmsg.MetadataRequest{
		Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(probeTopic)}},
	})
	if err != nil {
		return err
	}
	partitions := resp.(*kmsg.MetadataResponse).Topics[0].Partitions
	if len(partitions) == 0 || partitions[index].Leader < 0 {
		return kerr.LeaderNotAvailable
	}
	batch, _ := protocol.AppendBatch(nil, protocol.BatchSpec{
		ProducerID: producer, ProducerEpoch: int16(min(producer, 0)), Transactional: txn != nil,
		BaseTimestamp: time.Now().UnixMilli(),
	}, []protocol.Record{{Value: []byte("x")}})
	topic := kmsg.ProduceRequestTopic{Topic: probeTopic}
	topic.Partitions = []kmsg.ProduceRequestTopicPartition{{Partition: index, Records: batch}}
	resp, err = p.request(ctx, partitions[index].Leader, &kmsg.ProduceRequest{
		Version: 12, TransactionID: txn, Acks: -1, TimeoutMillis: 3000,
		Topics: []kmsg.ProduceRequestTopic{topic},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// request uses a connection on which no other request waits.
func (p *prober) request(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	var client *protocol.Client
	idle := &p.idle[id-1]
	p.mu.Lock()
	if n := len(*idle); n > 0 {
		client = (*idle)[n-1]
		*idle = (*idle)[:n-1]
	}
	p.mu.Unlock()
	if client == nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.nodes[id-1].Addr())
		if err != nil {
			return nil, err
		}
		client = protocol.NewClient(conn, "probe")
	}
	resp, err := client.Request(ctx, req)
	if err != nil {
		client.Close()
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	*idle = append(*idle, client)
	return resp, nil
}

func (p *prober) close() {
	for _, client := range slices.Concat(p.idle[:]...) {
		client.Close()
	}
}
