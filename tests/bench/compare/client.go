package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	requestTimeout   = 2 * time.Minute
	maxResponseBytes = 256 << 20
	produceVersion   = 9
)

// client is a minimal Kafka connection. It leaves more CPU to the broker than a client library.
type client struct {
	conn       net.Conn
	in         []byte
	start, end int // in[start:end] is buffered and not yet consumed
}

func dial(ctx context.Context, address string) (*client, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &client{conn: conn, in: make([]byte, 4096)}, nil
}

func (cl *client) close() { cl.conn.Close() }

// frame encodes a request. The correlation id is constant because responses arrive in order.
func frame(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("compare")).AppendRequest(nil, req, 1)
}

func (cl *client) send(frame []byte) error {
	_, err := cl.conn.Write(frame)
	return err
}

// receive returns the next response, including its header. It is valid until the next call.
func (cl *client) receive() ([]byte, error) {
	if err := cl.fill(4); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(cl.in[cl.start:]))
	if size > maxResponseBytes {
		return nil, fmt.Errorf("response too large: %d bytes", size)
	}
	if err := cl.fill(4 + size); err != nil {
		return nil, err
	}
	response := cl.in[cl.start+4 : cl.start+4+size]
	cl.start += 4 + size
	return response, nil
}

// fill reads until n bytes are buffered.
func (cl *client) fill(n int) error {
	if cl.start == cl.end {
		cl.start = 0
		cl.end = 0
	}
	if len(cl.in)-cl.start < n {
		in := cl.in
		if len(in) < n {
			in = make([]byte, n)
		}
		cl.end = copy(in, cl.in[cl.start:cl.end])
		cl.in = in
		cl.start = 0
	}
	for cl.end-cl.start < n {
		m, err := cl.conn.Read(cl.in[cl.end:])
		cl.end += m
		if err != nil {
			return err
		}
	}
	return nil
}

// decode parses a response frame into resp, whose version must be set.
func decode(response []byte, resp kmsg.Response) error {
	skip := 4
	if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
		skip = 5
	}
	return resp.ReadFrom(response[skip:])
}

// roundTrip sends req and returns the decoded response.
func (cl *client) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	if err := cl.send(frame(req)); err != nil {
		return nil, err
	}
	response, err := cl.receive()
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	return resp, decode(response, resp)
}

// produceFrame encodes a Produce request with one batch of identical records.
func produceFrame(
	topic string, partition int32, acks int16, value []byte, records int,
) ([]byte, error) {
	batch, err := batchOf(time.Now().UnixMilli(), value, records)
	if err != nil {
		return nil, err
	}
	return batchFrame(topic, partition, acks, batch), nil
}

func batchOf(timestamp int64, value []byte, records int) (protocol.Batch, error) {
	list := make([]protocol.Record, records)
	for i := range list {
		list[i] = protocol.Record{Value: value}
	}
	return protocol.AppendBatch(nil, protocol.BatchSpec{
		LeaderEpoch: -1, BaseTimestamp: timestamp, ProducerID: -1, ProducerEpoch: -1,
	}, list)
}

// batchFrame encodes a Produce request for batch.
func batchFrame(topic string, partition int32, acks int16, batch protocol.Batch) []byte {
	req := kmsg.NewPtrProduceRequest()
	req.Version = produceVersion
	req.Acks = acks
	req.TimeoutMillis = int32(requestTimeout.Milliseconds())
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition = partition
	p.Records = batch
	req.Topics = []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{p}},
	}
	return frame(req)
}
