package container

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"

	"oncelog/network"
)

// The tables of a container in 172.17.0.0/16 and fd00:1::/64, on a little-endian machine.
const (
	routesV4 = `Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth0	00000000	010011AC	0003	0	0	0	00000000	0	0	0
eth0	000011AC	00000000	0001	0	0	0	0000FFFF	0	0	0
`
	routesV6 = `fd000001000000000000000000000000 40 ANY 00 ANY 00000100 00000001 00000000 00000001 eth0
ANY 00 ANY 00 fd000001000000000000000000000001 00000400 00000001 00000000 00000003 eth0
ANY 00 ANY 00 ANY ffffffff 00000001 00000000 00200200 lo
`
)

func bridge() fstest.MapFS {
	v6 := strings.ReplaceAll(routesV6, "ANY", strings.Repeat("0", 32))
	return fstest.MapFS{
		"proc/net/route": {Data: []byte(routesV4)}, "proc/net/ipv6_route": {Data: []byte(v6)},
	}
}

func session(from, to string) *network.Session {
	addr := func(ip string) net.Addr {
		return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(ip), 9092))
	}
	return &network.Session{
		Listener: &network.Listener{Name: "L"}, RemoteAddr: addr(from), LocalAddr: addr(to),
	}
}

func TestOnlyOtherContainersAreNeighbors(t *testing.T) {
	for _, c := range []struct {
		name, from, to string
		bridge, pod    bool
	}{
		{"container", "172.17.0.3", "172.17.0.2", true, true},
		{"container, dual stack", "::ffff:172.17.0.3", "::ffff:172.17.0.2", true, true},
		{"container, IPv6", "fd00:1::3", "fd00:1::2", true, true},
		{"gateway", "172.17.0.1", "172.17.0.2", false, false},
		{"gateway, IPv6", "fd00:1::1", "fd00:1::2", false, false},
		{"own address", "172.17.0.2", "172.17.0.2", false, false},
		{"loopback", "127.0.0.1", "127.0.0.1", false, false},
		{"link-local", "fe80::3%eth0", "fe80::2%eth0", false, false},
		{"other subnet", "192.168.65.1", "172.17.0.2", false, true},
		{"other subnet, IPv6", "fd00:2::3", "fd00:1::2", false, true},
		{"sidecar", "127.0.0.6", "172.17.0.2", false, true},
	} {
		for pod, want := range map[bool]bool{false: c.bridge, true: c.pod} {
			n := &Network{Root: bridge(), Pod: pod}
			if got := n.IsNeighbor(session(c.from, c.to)); got != want {
				t.Errorf("%s, pod %v: got %v", c.name, pod, got)
			}
		}
	}
	if (&Network{Root: bridge(), Pod: true}).IsNeighbor(new(network.Session)) {
		t.Error("an in-process request is from a neighbor")
	}
}

func TestJoinedNetworkHasNeighborsAtOnce(t *testing.T) {
	root := bridge()
	n := &Network{Root: root}
	n.IsNeighbor(session("172.17.0.3", "172.17.0.2"))
	root["proc/net/route"].Data = []byte(routesV4 + "eth1 000012AC 00000000 1 0 0 0 0000FFFF\n")
	if !n.IsNeighbor(session("172.18.0.3", "172.18.0.2")) {
		t.Error("the old table is used")
	}
}

func FuzzParseRoutes(f *testing.F) {
	f.Add(routesV4, string(bridge()["proc/net/ipv6_route"].Data))
	f.Fuzz(func(t *testing.T, v4, v6 string) {
		for _, link := range parseRoutes(v4, v6).links {
			if link.Bits() <= 0 {
				t.Errorf("%v makes every client a neighbor", link)
			}
		}
	})
}
