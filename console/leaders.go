package console

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// peers reaches the other brokers of a cluster.
type peers struct {
	self    int32
	request func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
}

// A share holds the committed offsets in the partitions that one broker leads.
type share struct {
	request Request
	offsets map[groupPartition]int64
}

// byLeader splits committed offsets by the leaders of their partitions. It leaves out partitions
// without a leader.
func (c *lagCollector) byLeader(
	ctx context.Context, offsets map[groupPartition]int64,
) (map[int32]share, error) {
	if c.peers == nil || len(offsets) == 0 {
		return map[int32]share{0: {c.request, offsets}}, nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	leaders := map[string]map[int32]int32{}
	for p := range offsets {
		if leaders[p.topic] == nil {
			leaders[p.topic] = map[int32]int32{}
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &p.topic})
		}
	}
	resp, err := roundTrip[*kmsg.MetadataResponse](ctx, c.request, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			leaders[*t.Topic][p.Partition] = p.Leader
		}
	}
	shares := map[int32]share{}
	for p, at := range offsets {
		leader, ok := leaders[p.topic][p.partition]
		if !ok || leader < 0 {
			continue
		}
		if shares[leader].offsets == nil {
			shares[leader] = share{c.requestAt(leader), map[groupPartition]int64{}}
		}
		shares[leader].offsets[p] = at
	}
	return shares, nil
}

func (c *lagCollector) requestAt(broker int32) Request {
	if broker == c.peers.self {
		return c.request
	}
	return func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		return c.peers.request(ctx, broker, req)
	}
}
