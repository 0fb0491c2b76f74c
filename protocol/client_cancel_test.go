package protocol

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
)

// slowWriter calls written before each Write returns.
type slowWriter struct {
	net.Conn
	written func()
}

func (c slowWriter) Write(p []byte) (int, error) {
	defer c.written()
	return c.Conn.Write(p)
}

// The response arrives and the context ends, both before the request's Write returns.
func TestRequestCanceledAfterItsResponseReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		near, far := net.Pipe()
		req := listGroups("")
		go func() {
			_, _ = far.Read(make([]byte, 1024))
			_, _ = far.Write(AppendResponse(nil, 0, req.ResponseKind()))
		}()
		c := NewClient(slowWriter{near, func() {
			synctest.Wait()
			cancel()
		}}, "test")
		defer c.Close()
		if _, err := c.Request(ctx, req); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want context.Canceled", err)
		}
	})
}
