package network

import (
	"context"
	"sync"

	"oncelog/protocol"
)

// A Duplex is a connection whose requests and responses no longer pair up. Its requests bypass the
// [Handler], and all have the API and the version of the first.
type Duplex struct {
	// Receive gets each later request, and must not keep its bytes. An error ends the connection.
	Receive func(r *Request) error
	// Send runs on its own goroutine until ctx is done. The connection ends when it returns.
	Send func(ctx context.Context, to Outlet)
}

// An Outlet is the sending side of a [Duplex].
type Outlet struct {
	c       *conn
	version int16
}

// Write blocks until the socket has taken resp, which it does not release.
func (o Outlet) Write(correlationID int32, resp StreamedResponse) error {
	h := protocol.RequestHeader{Version: o.version, CorrelationID: correlationID}
	if err := o.c.out.writeResponse(&h, resp); err != nil {
		return err
	}
	return o.c.out.flush()
}

// Close ends the connection, also during a Write. Any goroutine may call it.
func (o Outlet) Close() { o.c.close() }

// CanUpgrade reports whether the handler of r may return [Upgrade].
func (r *Request) CanUpgrade() bool { return r.conn != nil && r.conn.inflight.Load() == 0 }

// Upgrade returns a Pending that hands the connection to d. d.Send is always called.
func Upgrade(d *Duplex) Pending { return Pending{duplex: d} }

// serveDuplex runs the Duplex of x until the connection fails or the service drains.
func (c *conn) serveDuplex(x exchange) error {
	d := x.pending.duplex
	header := x.request.Header
	c.watcher.Completed(x.request)
	c.release(&x)
	c.frames.admission.release()

	var sender sync.WaitGroup
	defer sender.Wait()
	defer c.close()
	sender.Go(func() {
		defer c.close()
		defer c.recoverHandler(&x)
		d.Send(c.ctx, Outlet{c, header.Version})
	})
	for !c.isDraining() {
		if err := c.receive(d, &header); err != nil {
			return err
		}
	}
	return errStopReading
}

func (c *conn) receive(d *Duplex, first *protocol.RequestHeader) error {
	fr, err := c.frames.next(c.ctx)
	if err != nil {
		return err
	}
	x := exchange{request: c.newRequest(len(fr.bytes())), frame: fr}
	defer c.frames.admission.release()
	defer func() { c.frames.free(x.frame) }()
	route, body, err := c.route(x.request, fr.bytes())
	if h := &x.request.Header; err == nil && (h.Key != first.Key || h.Version != first.Version) {
		err = protocolErrorf("API %d v%d in a stream", h.Key, h.Version)
	}
	if err == nil {
		err = c.decode(&x, route, body)
	}
	if err == nil && c.sasl.expires != 0 {
		err = c.checkExpiry()
	}
	if err != nil {
		return err
	}
	return d.Receive(x.request)
}
