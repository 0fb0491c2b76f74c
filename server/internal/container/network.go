package container

import (
	"encoding/binary"
	"encoding/hex"
	"io/fs"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"oncelog/network"
)

// routesMaxAge is how long the routing table is cached. A running container can join a network.
const routesMaxAge = time.Second

// A Network classifies connections by Linux's routing table. Without one, no client is a neighbor.
type Network struct {
	Root fs.FS // has proc/net
	Pod  bool  // the container runs in Kubernetes, where pods reach each other across subnets

	mu     sync.Mutex // guards the fields below
	routes routes
	read   time.Time
	local  netip.Addr // of the connection for which routes was read
}

type routes struct {
	links    []netip.Prefix // reached without a gateway
	gateways []netip.Addr
}

// IsNeighbor reports whether a client runs in another container that reaches this one directly. It
// returns false if n is nil.
//
// A connection to a published port comes from the gateway (Docker, slirp4netns), from outside the
// container's subnets (Docker Desktop, other machines), from the container's own address (rootless
// Podman) or over loopback (RootlessKit, kubectl port-forward).
func (n *Network) IsNeighbor(s *network.Session) bool {
	if n == nil {
		return false
	}
	local := ipOf(s.LocalAddr)
	remote := ipOf(s.RemoteAddr)
	if !local.IsGlobalUnicast() || !remote.IsValid() || remote == local {
		return false
	}
	r := n.routesFor(local)
	onLink := func(p netip.Prefix) bool { return p.Contains(remote) }
	return !slices.Contains(r.gateways, remote) && (n.Pod || slices.ContainsFunc(r.links, onLink))
}

func ipOf(a net.Addr) netip.Addr {
	tcp, _ := a.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}

func (n *Network) routesFor(local netip.Addr) routes {
	n.mu.Lock()
	defer n.mu.Unlock()
	if local != n.local || time.Since(n.read) > routesMaxAge {
		v4, _ := fs.ReadFile(n.Root, "proc/net/route")
		v6, _ := fs.ReadFile(n.Root, "proc/net/ipv6_route")
		n.routes = parseRoutes(string(v4), string(v6))
		n.read = time.Now()
		n.local = local
	}
	return n.routes
}

// parseRoutes skips the lines that it cannot parse, such as the heading.
func parseRoutes(v4, v6 string) (r routes) {
	for line := range strings.Lines(v4) {
		if f := strings.Fields(line); len(f) > 7 {
			mask, _ := strconv.ParseUint(f[7], 16, 32)
			r.add(netip.PrefixFrom(parseIPv4(f[1]), bits.OnesCount64(mask)), parseIPv4(f[2]))
		}
	}
	for line := range strings.Lines(v6) {
		if f := strings.Fields(line); len(f) > 4 {
			length, _ := strconv.ParseUint(f[1], 16, 8)
			r.add(netip.PrefixFrom(parseIPv6(f[0]), int(length)), parseIPv6(f[4]))
		}
	}
	return r
}

func (r *routes) add(to netip.Prefix, gateway netip.Addr) {
	switch {
	case !to.IsValid() || !gateway.IsValid():
	case !gateway.IsUnspecified():
		r.gateways = append(r.gateways, gateway)
	case to.Bits() > 0: // the kernel lists an unreachable ::/0 without a gateway
		r.links = append(r.links, to)
	}
}

// parseIPv4 parses an address that was printed as an integer in the machine's byte order.
func parseIPv4(text string) netip.Addr {
	n, err := strconv.ParseUint(text, 16, 32)
	if err != nil {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, uint32(n))))
}

func parseIPv6(text string) netip.Addr {
	b, _ := hex.DecodeString(text)
	ip, _ := netip.AddrFromSlice(b)
	return ip
}
