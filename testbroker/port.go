package testbroker

import (
	"context"
	"net"
	"slices"
	"sync"
)

// A port keeps its socket across restarts, so that no other test can take the address. Clients
// that connect meanwhile wait in the backlog.
type port struct {
	socket *net.TCPListener
	addr   string

	mu      sync.Mutex
	current net.Listener   // the running server's copy of socket; nil after a cut
	conns   []*net.TCPConn // accepted by it
}

func openPort() (*port, error) {
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	return &port{socket: socket, addr: socket.Addr().String()}, nil
}

// listen is server.Options.Listen.
func (p *port) listen(context.Context, string, string) (net.Listener, error) {
	file, err := p.socket.File()
	if err != nil {
		return nil, err
	}
	defer file.Close()
	l, err := net.FileListener(file)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = l
	p.conns = nil
	return listener{l, p}, nil
}

type listener struct {
	net.Listener
	port *port
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	p := l.port
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != l.Listener {
		conn.Close()
		return nil, net.ErrClosed
	}
	if len(p.conns) == cap(p.conns) {
		closed := func(c *net.TCPConn) bool { return c.SetNoDelay(true) != nil }
		p.conns = slices.DeleteFunc(p.conns, closed)
	}
	p.conns = append(p.conns, conn.(*net.TCPConn))
	return conn, nil
}

// cut separates the running server from all clients.
func (p *port) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil {
		p.current.Close()
	}
	for _, conn := range p.conns {
		conn.Close()
	}
	p.current = nil
	p.conns = nil
}

func (p *port) close() {
	p.socket.Close()
	p.cut()
}
