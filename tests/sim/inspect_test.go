package sim

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// inspect does what monitoring and a faulty client do while roles change.
func (a admin) inspect(node int) (err error) {
	topic := pick(a.rng, append(a.lossyTopics, firstTopic)...)
	tp := topicPartition{topic, a.rng.Int32N(partitions)}
	p := a.node(int32(node)).process.Load()
	switch a.rng.IntN(5) {
	case 0:
		if p.serving.Load() {
			if _, err := p.metrics.Load().Gather(); err != nil {
				a.failf("the metrics of node %d: %v", node, err)
			}
		}
	case 1:
		_, err = ask[*kmsg.ListTransactionsResponse](a.sim, node, &kmsg.ListTransactionsRequest{
			Version: 1, DurationFilterMillis: pick[int64](a.rng, -1, 100),
			StateFilters: pick(a.rng, nil, []string{"Ongoing"}),
		})
	case 2:
		_, err = ask[*kmsg.DescribeLogDirsResponse](a.sim, node,
			&kmsg.DescribeLogDirsRequest{Version: 4})
	case 3:
		const (
			maxTimestamp = -3
			earliest     = -2
		)
		recent := a.now().Add(-upTo(a.rng, 5*time.Second)).UnixMilli()
		_, err = a.listOffset(node, tp, 0, pick(a.rng, maxTimestamp, earliest, recent))
	case 4:
		ctx, cancel := context.WithTimeout(a.ctx, time.Second)
		defer cancel()
		req := produceRequest(topicPartition{keyedTopic, tp.partition}, nil, a.now(),
			protocol.Record{}, protocol.Record{TimestampDelta: pick(a.rng, 0, day.Milliseconds())})
		if _, err := produceAt(ctx, a.operator, node, req); err == nil {
			a.failf("node %d has accepted a record without a key for %s", node, keyedTopic)
		}
	}
	return err
}
