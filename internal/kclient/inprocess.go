package kclient

import (
	"context"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/survey"
)

// The limits of a client that shares its memory with a broker.
const (
	MaxSharedLetters    = 200_000  // dead-letter records of one group
	maxSharedFetchBytes = 32 << 20 // of one fetch, after decompression
	SharedCountTimeout  = 2 * time.Second
)

// anyNodeAddress is the bootstrap server of an in-process client. Nothing resolves it.
const anyNodeAddress = "cluster.invalid:9092"

// NewInProcess returns a client that sends every request through c, and so has the rights of c. It
// opens no socket. The caller must call ClosePipes after it has closed the client and its forks.
func NewInProcess(c survey.Cluster, clientID string) *Client {
	p := &Properties{Values: map[string]string{"bootstrap.servers": anyNodeAddress}}
	client := New(p, clientID, QueryTimeout)
	client.pipes = &pipes{cluster: c}
	client.pipes.ctx, client.pipes.cancel = context.WithCancel(context.Background())
	return client
}

// InProcess reports whether the client shares its memory with a broker.
func (c *Client) InProcess() bool { return c.pipes != nil }

// pipes connects clients to a survey.Cluster. Each connection has a goroutine, until ClosePipes.
type pipes struct {
	cluster survey.Cluster
	ctx     context.Context
	cancel  context.CancelFunc
	serving sync.WaitGroup
}

// connectTo opens a connection to a broker, without TLS or a login.
func (c *Client) connectTo(ctx context.Context, address string) (net.Conn, error) {
	if c.Dialer != nil {
		return c.Dialer(ctx, "tcp", address)
	}
	if c.pipes == nil {
		return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	}
	node, err := c.pipes.nodeAt(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "pipe", Err: err}
	}
	near, far := net.Pipe()
	c.pipes.serving.Go(func() { c.pipes.serve(far, node) })
	return near, nil
}

func (p *pipes) nodeAt(ctx context.Context, address string) (int32, error) {
	if address == anyNodeAddress {
		return survey.AnyNode, nil
	}
	nodes, err := survey.Nodes(ctx, p.cluster)
	for _, n := range nodes {
		if HostPort(n.Host, n.Port) == address {
			return n.ID, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("no node advertises %s", address)
	}
	return 0, err
}

// serve answers requests in order. Like a broker, it hangs up on one that it cannot answer.
func (p *pipes) serve(conn net.Conn, node int32) {
	defer conn.Close()
	defer context.AfterFunc(p.ctx, func() { conn.Close() })()
	for frames := (protocol.FrameReader{Max: math.MaxInt32}); ; {
		frame, err := frames.Read(conn, nil)
		if err == nil {
			frame, err = p.answer(node, frame)
		}
		if err == nil {
			_, err = conn.Write(frame)
		}
		if err != nil {
			return
		}
	}
}

func (p *pipes) answer(node int32, frame []byte) ([]byte, error) {
	header, body, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return nil, err
	}
	req, err := protocol.ParseRequest(header, body)
	if err != nil {
		return nil, err
	}
	resp, err := p.cluster.Request(p.ctx, node, req)
	if err != nil {
		return nil, err
	}
	answer := protocol.AppendResponse(nil, header.CorrelationID, resp)
	if len(answer) == 0 {
		return nil, protocol.ErrMalformed
	}
	return answer, nil
}

// ClosePipes ends the connections of an in-process client and its forks, and waits for them.
func (c *Client) ClosePipes() {
	if c.InProcess() {
		c.pipes.cancel()
		c.pipes.serving.Wait()
	}
}

// limitFetch drops the batches of a fetch that would decompress beyond maxSharedFetchBytes.
func limitFetch(data *kmsg.FetchResponseTopicPartition) error {
	room := int64(maxSharedFetchBytes)
	for rest := data.RecordBatches; ; {
		b, next, err := protocol.SplitBatch(rest)
		if err != nil {
			return nil
		}
		err = b.Walk(maxSharedFetchBytes, func(r protocol.RecordInfo) error {
			const perRecord = 200 // the size of a kgo.Record
			room -= int64(r.Length) + perRecord
			if room < 0 {
				return protocol.ErrDecompressedSize
			}
			return nil
		})
		if err != nil && len(rest) == len(data.RecordBatches) {
			return TooMuch("a batch is damaged or too large")
		}
		if err != nil {
			data.RecordBatches = data.RecordBatches[:len(data.RecordBatches)-len(rest)]
			return nil
		}
		rest = next
	}
}

// TooMuch returns the error for work that exceeds the limits of an in-process client.
func TooMuch(what string) error {
	return fmt.Errorf(`%s for the console: use the command "oncelog queue"`, what)
}
