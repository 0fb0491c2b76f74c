package tools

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

// The limits of an Admin that shares its memory with a broker.
const (
	maxSharedLetters    = 200_000  // dead-letter records of one group
	maxSharedFetchBytes = 32 << 20 // of one fetch, after decompression
	sharedCountTimeout  = 2 * time.Second
)

// anyNodeAddress is the bootstrap server of an in-process Admin. Nothing resolves it.
const anyNodeAddress = "cluster.invalid:9092"

// AdminOver returns an Admin that sends every request through c, and so has the rights of c. It
// opens no socket. Its memory is limited, because it runs inside a broker.
func AdminOver(c survey.Cluster) Admin {
	p := &properties{values: map[string]string{"bootstrap.servers": anyNodeAddress}}
	client := newClient(p, "oncelog-admin", queryTimeout)
	client.pipes = &pipes{cluster: c}
	client.pipes.ctx, client.pipes.cancel = context.WithCancel(context.Background())
	return Admin{client, &Cluster{settings: client.fork()}}
}

// pipes connects clients to a survey.Cluster. Each connection has a goroutine, until close.
type pipes struct {
	cluster survey.Cluster
	ctx     context.Context
	cancel  context.CancelFunc
	serving sync.WaitGroup
}

// connectTo opens a connection to a broker, without TLS or a login.
func (c *client) connectTo(ctx context.Context, address string) (net.Conn, error) {
	if c.dialer != nil {
		return c.dialer(ctx, "tcp", address)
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
		if hostPort(n.Host, n.Port) == address {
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
	return protocol.AppendResponse(nil, header.CorrelationID, resp), nil
}

func (p *pipes) close() {
	if p != nil {
		p.cancel()
		p.serving.Wait()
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
			return tooMuch("a batch is damaged or too large")
		}
		if err != nil {
			data.RecordBatches = data.RecordBatches[:len(data.RecordBatches)-len(rest)]
			return nil
		}
		rest = next
	}
}

func tooMuch(what string) error {
	return fmt.Errorf(`%s for the console: use the command "oncelog queue"`, what)
}
