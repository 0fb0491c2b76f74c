package handover

import (
	"context"
	"net"
	"os"
	"slices"

	"oncelog/config"
	"oncelog/network"
)

// Sockets opens a server's listening sockets, and keeps them open for its successor in the same
// process. During a restart, clients then wait in the accept queue instead of being refused, which
// some report to the application. The zero value is usable. Calls must not overlap.
type Sockets struct {
	opened []socket
	kept   map[string][]*os.File // by configured address, in the order of use; nil for a new one
}

type socket struct {
	*net.TCPListener
	host string // as configured
}

// Listen implements server.Options.Listen. It reuses a kept socket if there is one.
func (s *Sockets) Listen(ctx context.Context, kind, address string) (l net.Listener, err error) {
	var f *os.File
	if queue := s.kept[address]; len(queue) > 0 {
		f = queue[0]
		s.kept[address] = queue[1:]
	}
	if f != nil {
		defer f.Close()
		l, err = net.FileListener(f)
	} else {
		l, err = new(net.ListenConfig).Listen(ctx, kind, address)
	}
	if tcp, ok := l.(*net.TCPListener); ok {
		host, _, _ := net.SplitHostPort(address)
		s.opened = append(s.opened, socket{tcp, host})
	}
	return l, err
}

// HandOver returns the sockets for a server with the configuration next. addrs are the running
// server's addresses. It fails if a new port is taken.
func (s *Sockets) HandOver(addrs map[string]net.Addr, next *config.Broker) (*Sockets, error) {
	wanted := slices.Concat(next.Listeners(), next.ControllerListeners())
	required := len(wanted)
	if l, ok := next.AlternateListener(); ok {
		wanted = append(wanted, l)
	}
	successor := &Sockets{kept: map[string][]*os.File{}}
	var files []*os.File
	for i, l := range wanted {
		address := l.Address()
		if l.Port == 0 && addrs[l.Name] != nil {
			_, l.Port = network.SplitAddr(addrs[l.Name])
		}
		f, err := s.duplicate(l)
		if err != nil && i < required {
			for _, f := range files {
				f.Close()
			}
			return nil, err
		}
		files = append(files, f)
		successor.kept[address] = append(successor.kept[address], f)
	}
	return successor, nil
}

// duplicate returns the socket at the address of l, or nil if a new one can be opened there.
func (s *Sockets) duplicate(l config.Listener) (*os.File, error) {
	for _, old := range s.opened {
		if _, port := network.SplitAddr(old.Addr()); port == l.Port {
			if old.host == l.Host {
				return old.File()
			}
			l.Port = 0 // the old socket will free the port, so test only the host
		}
	}
	trial, err := net.Listen("tcp", l.Address())
	if err != nil {
		return nil, err
	}
	return nil, trial.Close()
}
