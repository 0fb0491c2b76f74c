package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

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

// Refuse records why the broker does not restart, for Apply to report.
func (n *Node) Refuse(reason error) {
	_ = n.write(n.refusal(), []byte(reason.Error()), secret) // if this fails, Apply times out
}

func (n *Node) refusal() string {
	if n.exists(policyFile) {
		return n.path(refusalFile)
	}
	return filepath.Join(n.home, refusalFile)
}

// Apply calls restart and waits until the broker has started again. alive reports whether its
// process still exists.
func (n *Node) Apply(ctx context.Context, restart, alive func() error) error {
	last := func() time.Time {
		var r run
		_ = n.readJSON(runningFile, &r) // an open broker has none
		return r.Started
	}
	before := last()
	return n.Restart(ctx, restart, alive, func() bool { return !last().Equal(before) })
}

// ErrUnchanged is the error of a restart that the broker has refused.
var ErrUnchanged = errors.New("the broker continues unchanged")

// Restart is like Apply, but waits until done.
func (n *Node) Restart(ctx context.Context, restart, alive func() error, done func() bool) error {
	_ = n.fsys.Remove(n.refusal())
	if err := restart(); err != nil {
		return err
	}
	for tick := time.Tick(20 * time.Millisecond); !done(); <-tick {
		reason, err := n.read(n.refusal())
		switch {
		case err == nil:
			return fmt.Errorf("%w: %s", ErrUnchanged, reason)
		case alive() != nil:
			return errors.New("the broker has stopped: see its log")
		case ctx.Err() != nil:
			return errors.New("the broker has not restarted yet: see its log; " +
				"an earlier release has to be stopped and started")
		}
	}
	return nil
}
