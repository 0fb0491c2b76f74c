package mirror

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// A proxy is an address that can be pointed elsewhere.
type proxy struct {
	addr string
	t    testing.TB

	mu      sync.Mutex
	target  string // "" for none
	rewrite func(kmsg.Response)
	ctx     context.Context // of the present connections
	cut     context.CancelFunc
}

func newProxy(t testing.TB, target string) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &proxy{addr: l.Addr().String(), t: t, cut: func() {}}
	p.point(target, nil)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			serving.Go(func() { p.serve(in) })
		}
	})
	return p
}

// point closes the connections. rewrite, if not nil, changes the responses of later ones.
func (p *proxy) point(target string, rewrite func(kmsg.Response)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut()
	p.ctx, p.cut = context.WithCancel(p.t.Context())
	p.target = target
	p.rewrite = rewrite
}

// divert changes the responses of later connections, and leaves the present ones open.
func (p *proxy) divert(rewrite func(kmsg.Response)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rewrite = rewrite
}

func (p *proxy) serve(in net.Conn) {
	defer in.Close()
	p.mu.Lock()
	ctx := p.ctx
	target := p.target
	rewrite := p.rewrite
	p.mu.Unlock()
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	end := func() {
		in.Close()
		out.Close()
	}
	defer end()
	defer context.AfterFunc(ctx, end)()
	if rewrite == nil {
		go func() {
			io.Copy(out, in)
			end()
		}()
		io.Copy(in, out)
	}
	for rewrite != nil && exchange(in, out, rewrite) == nil {
	}
}

func exchange(in, out net.Conn, rewrite func(kmsg.Response)) error {
	frames := protocol.FrameReader{Max: 1 << 28}
	send := func(to net.Conn, frame []byte) {
		to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	}
	frame, err := frames.Read(in, nil)
	if err != nil {
		return err
	}
	send(out, frame)
	h, body, _ := protocol.ParseRequestHeader(frame)
	req, err := protocol.ParseRequest(h, body)
	if err == nil {
		frame, err = frames.Read(out, nil)
	}
	if err != nil {
		return err
	}
	resp := req.ResponseKind()
	err = protocol.ParseResponse(frame, resp)
	if err == nil {
		rewrite(resp)
		send(in, resp.AppendTo(protocol.AppendResponseHeader(nil, h.CorrelationID, resp)))
	}
	return err
}
