package server

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/network"
)

// membership describes this node to the quorum. The listeners must be open.
func (m *member) membership() quorum.Membership {
	cfg := m.opts.Config
	state := cfg.QuorumState()
	bootstrap := cfg.List("controller.quorum.bootstrap.servers")
	ms := quorum.Membership{
		ControllerOnly: cfg.ControllerOnly(), Bootstrap: slices.Clone(bootstrap),
		AutoJoin: cfg.Bool("controller.quorum.auto.join.enable"), Grown: state.Member,
		Joining: m.noteJoining, DialAddress: m.Peers.ConnectController,
		Disputes: m.singleBrokers, Secrets: m.opts.LaterSecrets, Keyless: m.isKeyless,
		Probe: func(ctx context.Context, address string) error {
			conn, err := m.opts.Dial(ctx, "tcp", address)
			if err == nil {
				conn.Close()
			}
			return err
		},
	}
	if l, ok := cfg.AdvertisedController(); ok {
		l.Host = cmp.Or(l.Host, hostname())
		l.Port = cmp.Or(l.Port, m.boundPort(l.Name))
		ms.Address = l.Address()
	}
	for _, e := range m.frontend.endpoints() {
		m.setDefaultAddress(&e)
		if e.Name == cfg.InterBrokerListener() {
			ms.BrokerAddress = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		}
	}
	for _, c := range initialControllers(cfg) {
		ms.Founders = append(ms.Founders, c.ID)
		if c.ID != m.NodeID && !slices.Contains(ms.Bootstrap, c.Address) {
			ms.Bootstrap = append(ms.Bootstrap, c.Address)
		}
	}
	slices.Sort(ms.Founders)
	switch unformatted := state.Initial == "" && len(cfg.Voters()) == 0; {
	case ms.Address == "":
	case state.Initial == config.Standalone, unformatted && len(bootstrap) == 0:
		ms.Founders = []int32{m.NodeID}
	case unformatted:
		ms.FoundWithBootstrap = len(bootstrap) > 1 || ms.ControllerOnly
	}
	return ms
}

// noteJoining records that the metadata belongs to a quorum. A list of voters says so too, so a
// node with one starts even on a full disk.
func (m *member) noteJoining() error {
	err := storeQuorumState(m.opts.FS, asMember(m.opts.Config))
	if err != nil && len(m.opts.Config.Voters()) > 1 {
		m.Log.Warn("cannot record that this node belongs to a cluster", slog.Any("error", err))
		return nil
	}
	return err
}

// setDefaultAddress completes an endpoint without an advertised host. It uses the host that the
// listener is bound to, or else the one of the controller listener, or else the machine's name.
func (m *member) setDefaultAddress(e *cluster.Endpoint) {
	if e.Host != "" {
		return
	}
	for _, c := range m.Config().Listeners() {
		if c.Name == e.Name && !net.ParseIP(c.Host).IsUnspecified() {
			e.Host = c.Host
		}
	}
	controller, _ := m.Config().AdvertisedController()
	e.Host = cmp.Or(e.Host, controller.Host, hostname())
	e.Port = cmp.Or(e.Port, m.boundPort(e.Name))
}

func (m *member) boundPort(listener string) (port int32) {
	for _, l := range m.Listeners {
		if l.Name == listener {
			_, port = network.SplitAddr(l.Addr())
		}
	}
	return port
}

func hostname() string {
	name, _ := os.Hostname()
	return cmp.Or(name, "localhost")
}
