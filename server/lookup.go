package server

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// lookupPatience is how long a dial waits for a name before it also asks again.
const lookupPatience = 500 * time.Millisecond

// dialNode connects to another node. The lookup of a name that does not exist yet can hang for
// seconds, as in a container network whose upstream server is unreachable. The node that appears
// meanwhile would be suspected, so the lookup is repeated beside the first.
func dialNode(ctx context.Context, network, address string) (net.Conn, error) {
	return dialUntilResolved(ctx, func(ctx context.Context, resolved func()) (net.Conn, error) {
		d := net.Dialer{
			Resolver: new(net.Resolver), // a shared one would join the lookup that hangs
			Control: func(_, _ string, _ syscall.RawConn) error {
				resolved()
				return nil
			},
		}
		return d.DialContext(ctx, network, address)
	})
}

// dialUntilResolved starts attempts until one calls resolved, and returns the first result. An
// attempt must return when ctx is done.
func dialUntilResolved(
	ctx context.Context, attempt func(ctx context.Context, resolved func()) (net.Conn, error),
) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var resolved, ended atomic.Bool
	first := make(chan result, 1)
	for {
		if !resolved.Load() {
			go func() {
				conn, err := attempt(ctx, func() { resolved.Store(true) })
				if !ended.Swap(true) {
					first <- result{conn, err}
				} else if err == nil {
					conn.Close()
				}
			}()
		}
		select {
		case r := <-first:
			return r.conn, r.err
		case <-time.After(lookupPatience):
		}
	}
}
