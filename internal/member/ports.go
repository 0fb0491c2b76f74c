package member

import (
	"cmp"
	"errors"
	"net"
	"sync"

	"oncelog/config"
	"oncelog/internal/enroll"
	"oncelog/network"
)

// First returns the member that a single node becomes. host may be "".
func First(cfg *config.Broker, host string) (*Member, error) {
	if host == "" {
		host = Advertised(cfg, cfg.InterBrokerListener()).Host
		if IsLoopback(host) {
			host = ""
		}
	}
	m := &Member{
		NodeID: int32(cfg.Int("node.id")), Host: cmp.Or(host, outwardAddress()),
		Roles: "broker,controller", Controller: Port{ControllerName, ControllerPort},
	}
	if m.Host == "" {
		return nil, errors.New("this machine has no network address: pass one with --host")
	}
	if err := CheckHost(m.Host); err != nil {
		return nil, err
	}
	if own := cfg.ControllerListeners(); len(own) > 0 {
		m.Controller = Port{own[0].Name, own[0].Port}
	} else {
		l, err := m.listenFrom(&m.Controller)
		if err != nil {
			return nil, err
		}
		l.Close()
	}
	return m, nil
}

// ChoosePorts moves each port that the user's settings do not name to the next one that is free.
func (m *Member) ChoosePorts(base *config.Broker) error {
	var open []*Port
	for i := range m.Listeners {
		if !base.IsGiven("listeners") || i >= len(base.Listeners()) {
			open = append(open, &m.Listeners[i])
		}
	}
	if len(base.ControllerListeners()) == 0 {
		open = append(open, &m.Controller)
	}
	for _, p := range open {
		l, err := m.listenFrom(p)
		if err != nil {
			return err
		}
		defer l.Close()
	}
	return nil
}

// listenFrom opens the first free port from that of p on, and stores it in p.
func (m *Member) listenFrom(p *Port) (l net.Listener, err error) {
	for range 100 {
		l, err = net.Listen("tcp", m.listener(*p).Address())
		if err == nil {
			break
		}
		p.Port++
	}
	return l, err
}

// outwardAddress returns the address from which this machine would reach others, or "".
func outwardAddress() string {
	// Connecting a UDP socket only looks up the route. The address is for documentation (RFC 5737).
	if conn, err := net.Dial("udp", "192.0.2.1:9"); err == nil {
		defer conn.Close()
		return conn.LocalAddr().(*net.UDPAddr).IP.String()
	}
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if a, ok := addr.(*net.IPNet); ok && a.IP.IsGlobalUnicast() {
			return a.IP.String()
		}
	}
	return ""
}

// AnswerCallBacks opens the ports of a node until stop is called, and adds their addresses to req.
func AnswerCallBacks(cfg *config.Broker, req *enroll.Request) (stop func(), err error) {
	var sockets []net.Listener
	var answering sync.WaitGroup
	stop = func() {
		for _, s := range sockets {
			s.Close()
		}
		answering.Wait()
	}
	inter := cfg.InterBrokerListener()
	needed := []Endpoint{{Named(cfg.Listeners(), inter), Advertised(cfg, inter)}}
	if cfg.ControllerOnly() {
		needed = nil
	}
	if public, ok := cfg.AdvertisedController(); ok {
		needed = append(needed, Endpoint{Named(cfg.ControllerListeners(), public.Name), public})
	}
	for _, e := range needed {
		socket, err := net.Listen("tcp", e.Address())
		if err != nil {
			stop()
			return nil, err
		}
		_, bound := network.SplitAddr(socket.Addr())
		e.Public.Port = cmp.Or(e.Public.Port, bound)
		sockets = append(sockets, socket)
		req.Addresses = append(req.Addresses, e.Public.Address())
		answering.Go(func() { enroll.AnswerCallBacks(socket, req.Nonce) })
	}
	return stop, nil
}
