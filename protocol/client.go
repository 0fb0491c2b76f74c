package protocol

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrClosed is returned for requests on a closed Client.
var ErrClosed = errors.New("client closed")

// maxInFlight limits a Client's outstanding requests. Further requests block before they are sent.
const maxInFlight = 1024

// Client is one pipelined connection to a broker. It is safe for concurrent use, and sends requests
// in call order. A reader goroutine runs until the connection ends; Close waits for it.
type Client struct {
	conn     net.Conn
	clientID string
	slots    chan struct{} // semaphore of maxInFlight; senders block when it is full
	sending  chan struct{} // capacity 1; a cancelable lock on out, nextID and writes to conn
	out      []byte
	nextID   int32
	done     chan struct{} // closed when the reader exits

	mu sync.Mutex
	// pending maps correlation ids to response channels of capacity 1. The channel of an abandoned
	// request is nil. The map is nil once err is set.
	pending map[int32]chan []byte
	err     error
}

// NewClient returns a client that takes ownership of conn.
func NewClient(conn net.Conn, clientID string) *Client {
	c := &Client{
		conn:     conn,
		clientID: clientID,
		slots:    make(chan struct{}, maxInFlight),
		sending:  make(chan struct{}, 1),
		done:     make(chan struct{}),
		pending:  map[int32]chan []byte{},
	}
	go c.readLoop()
	return c
}

// Request sends req at its current version and blocks until the response arrives. A Produce request
// with acks=0 returns an empty response once it is sent.
//
// If ctx ends while Request waits for the response, only this call fails. If ctx ends during the
// write, the connection is closed, because it may carry a partial request. After a connection
// error, every call returns that error.
func (c *Client) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := c.acquire(ctx, c.slots); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		defer c.release()
		_, _, err := c.send(ctx, req, false)
		return resp, err
	}
	id, response, err := c.send(ctx, req, true)
	if err != nil {
		c.release()
		return nil, err
	}
	select {
	case frame, ok := <-response:
		if !ok {
			return nil, c.Err()
		}
		if err := ParseResponse(frame, resp); err != nil {
			return nil, fmt.Errorf("%s v%d response: %w",
				kmsg.NameForKey(req.Key()), req.GetVersion(), err)
		}
		return resp, nil
	case <-ctx.Done():
		c.abandon(id)
		return nil, ctx.Err()
	}
}

// release frees the slot of a request that awaits no response. If a failed send closed the
// connection, the reader may have freed the slot already.
func (c *Client) release() {
	select {
	case <-c.slots:
	case <-c.done:
	}
}

// acquire blocks until the semaphore has room, ctx ends or the connection fails.
func (c *Client) acquire(ctx context.Context, semaphore chan struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.done:
		return c.Err()
	}
}

// send writes req. It returns the correlation id and, if wantResponse is set, the channel that
// receives the response.
func (c *Client) send(
	ctx context.Context, req kmsg.Request, wantResponse bool,
) (int32, chan []byte, error) {
	if err := c.acquire(ctx, c.sending); err != nil {
		return 0, nil, err
	}
	defer func() { <-c.sending }()
	if err := ctx.Err(); err != nil {
		return 0, nil, err
	}
	id := c.nextID
	c.nextID = (c.nextID + 1) & math.MaxInt32
	var response chan []byte
	if wantResponse {
		response = make(chan []byte, 1)
	}
	c.out = AppendRequest(c.out[:0], id, &c.clientID, req)
	if len(c.out) == 0 {
		return 0, nil, errLongString
	}
	if err := c.register(id, response); err != nil {
		return 0, nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.conn.SetWriteDeadline(time.Unix(1, 0)) })
	_, err := c.conn.Write(c.out)
	if cap(c.out) > maxPooled {
		c.out = nil
	}
	if err == nil && !stop() {
		err = ctx.Err() // the expired write deadline makes the connection unusable
	}
	if err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		c.fail(fmt.Errorf("connection closed after a failed write: %w", err))
		return 0, nil, err
	}
	return id, response, nil
}

func (c *Client) register(id int32, response chan []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	if response != nil {
		c.pending[id] = response
	}
	return nil
}

// abandon makes the reader discard the response to request id.
func (c *Client) abandon(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.pending[id]; ok {
		c.pending[id] = nil
	}
}

// fail closes the connection. Pending and future calls return the first error passed to it.
func (c *Client) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.err = err
	for _, response := range c.pending {
		if response != nil {
			close(response)
		}
	}
	c.pending = nil
	_ = c.conn.Close()
}

// Err returns the error that ended the connection, or nil while it is open.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// readLoop delivers responses until the connection ends.
func (c *Client) readLoop() {
	defer close(c.done)
	frames := FrameReader{Max: math.MaxInt32}
	in := bufio.NewReaderSize(c.conn, 1<<10)
	for {
		frame, err := frames.Read(in, nil)
		if err == nil && len(frame) < 4 {
			err = errTruncated
		}
		if err == nil {
			err = c.deliver(frame)
		}
		if err != nil {
			c.fail(fmt.Errorf("connection lost: %w", err))
			return
		}
	}
}

func (c *Client) deliver(frame []byte) error {
	id := int32(binary.BigEndian.Uint32(frame))
	c.mu.Lock()
	defer c.mu.Unlock()
	response, ok := c.pending[id]
	if !ok {
		if c.err != nil {
			return c.err
		}
		return fmt.Errorf("response has unknown correlation id %d", id)
	}
	delete(c.pending, id)
	if response != nil {
		response <- frame // never blocks: this is the only send
	}
	<-c.slots // never blocks: the request holds a slot
	return nil
}

// Close closes the connection and fails pending requests with ErrClosed. It is idempotent.
func (c *Client) Close() error {
	c.fail(ErrClosed)
	<-c.done
	return nil
}
