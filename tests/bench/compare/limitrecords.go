package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// The single-record limit measures only loopback messages, wake-ups and file writes. Its server, in
// limitrecords_linux.go, parses nothing but the API key:
//
//   - Produce appends the batch to a file with one pwrite and gets a constant response.
//   - Fetch blocks until there are new batches and returns them all. The first Fetch returns
//     immediately. Only one connection may fetch.
//
// Loads that use raw connections drive the server with their own code. For the latency loads, two
// raw connections replace the client library and send equivalent requests.

// limitTopic has the same length as the names that createTopic generates.
const limitTopic = "compare-1700000000000000000"

// cannedFrames holds the limit server's constant responses and the layout of its requests.
type cannedFrames struct {
	batchAt int    // position of the batch in a Produce request
	tail    int    // number of bytes after the batch
	produce []byte // Produce response
	fetch   []byte // empty Fetch response; batches are appended to it
}

func newCannedFrames() cannedFrames {
	// The length of a batch of 127 to 16382 bytes is a 2-byte varint. Three empty tag sections
	// follow the batch.
	const (
		sizeOfBatch = 2
		tags        = 3
	)
	a := cannedFrames{
		batchAt: len(batchFrame(limitTopic, 0, -1, nil)) - 1 - tags + sizeOfBatch, tail: tags,
	}
	p := kmsg.NewPtrProduceResponse()
	p.Version = produceVersion
	p.Topics = []kmsg.ProduceResponseTopic{
		{
			Topic: limitTopic,
			Partitions: []kmsg.ProduceResponseTopicPartition{
				kmsg.NewProduceResponseTopicPartition(),
			},
		},
	}
	a.produce = responseFrame(p)
	f := kmsg.NewPtrFetchResponse()
	f.Version = fetchVersion
	f.Topics = []kmsg.FetchResponseTopic{
		{Partitions: []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()}},
	}
	a.fetch = responseFrame(f)
	return a
}

const fetchVersion = 16

// responseFrame encodes a flexible response: size, correlation id, empty tags, body.
func responseFrame(resp kmsg.Response) []byte {
	b := resp.AppendTo(make([]byte, 4+4+1))
	b[3] = byte(len(b) - 4)
	return b
}

// fetchFrame returns a long-polling Fetch request for one partition.
func fetchFrame() []byte {
	req := kmsg.NewPtrFetchRequest()
	req.Version = fetchVersion
	req.MaxWaitMillis = int32(requestTimeout.Milliseconds())
	req.MinBytes = 1
	req.MaxBytes = 1 << 20
	req.Topics = []kmsg.FetchRequestTopic{
		{Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
	}
	return frame(req)
}

// limit returns a limit in which a commit is two requests. The second stands for EndTxn.
func (l txnLoad) limit(mode string) *limit {
	drive := func(ctx context.Context, b *testbed) (result, error) {
		request, err := produceFrame(limitTopic, 0, -1, txnValue, l.records)
		if err != nil {
			return result{}, err
		}
		clients := make([]*client, l.producers)
		for i := range clients {
			clients[i], err = dial(ctx, b.address)
			if err != nil {
				return result{}, err
			}
			defer clients[i].close()
		}
		return l.measure(b, func(i int) error {
			_, err := produceSerially(clients[i], request, nil, 2)
			return err
		})
	}
	return &limit{mode: mode, connections: l.producers, drive: drive}
}

// limit returns a limit that relays records from the producer to the consumer.
func (l latencyLoad) limit() *limit {
	return &limit{mode: "answer", connections: 2, drive: l.drive}
}

func (l latencyLoad) drive(ctx context.Context, b *testbed) (result, error) {
	producer, err := dial(ctx, b.address)
	if err != nil {
		return result{}, err
	}
	defer producer.close()
	consumer, err := dial(ctx, b.address)
	if err != nil {
		return result{}, err
	}
	defer consumer.close()
	if err := consumer.send(fetchFrame()); err != nil {
		return result{}, err
	}
	if _, err := consumer.receive(); err != nil { // the first Fetch returns no records
		return result{}, err
	}
	if _, err := l.measureRelay(ctx, producer, consumer, 200); err != nil {
		return result{}, err
	}
	n := b.scaled(l.seconds * l.perSecond)
	if err := b.begin(); err != nil {
		return result{}, err
	}
	latencies, err := l.measureRelay(ctx, producer, consumer, n)
	if err := errors.Join(err, b.end()); err != nil {
		return result{}, err
	}
	return result{work: float64(n), unit: "record", latencies: latencies}, nil
}

// measureRelay sends n records at the load's rate and returns their end-to-end latencies. The
// timestamp of each batch carries its send time.
func (l latencyLoad) measureRelay(
	ctx context.Context, producer, consumer *client, n int,
) ([]time.Duration, error) {
	origin := time.Now()
	value := values(100)[0]
	send := func(due int) error {
		for due > 0 {
			records := min(due, 100) // bound the batch size when the sender falls behind
			due -= records
			batch, err := batchOf(int64(time.Since(origin)), value, records)
			if err != nil {
				return err
			}
			if err := producer.send(batchFrame(limitTopic, 0, -1, batch)); err != nil {
				return err
			}
			if _, err := producer.receive(); err != nil {
				return err
			}
		}
		return nil
	}
	sent := make(chan error, 1)
	go func() { sent <- l.pace(ctx, n, send) }()
	latencies := make([]time.Duration, 0, n)
	fetch := fetchFrame()
	head := len(newCannedFrames().fetch) - 4
	for len(latencies) < n {
		if err := consumer.send(fetch); err != nil {
			return nil, err
		}
		response, err := consumer.receive()
		if err != nil {
			return nil, err
		}
		now := time.Since(origin)
		for rest := response[head:]; len(rest) > 0; {
			h := protocol.Batch(rest).Header()
			for range h.NumRecords {
				latencies = append(latencies, now-time.Duration(h.BaseTimestamp))
			}
			rest = rest[h.Size:]
		}
	}
	return latencies, <-sent
}
