package server

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"oncelog/cluster"
	"oncelog/config"
)

const drillLookupTimeout = 3 * time.Second

// checkDrill keeps each broker of a drill away from the real cluster's bucket and clients. It runs
// at every start, because the settings may have changed since the recovery.
func (m *member) checkDrill(ctx context.Context, im *cluster.Image) error {
	if err := im.CheckDrill(m.Config()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, drillLookupTimeout)
	defer cancel()
	for _, address := range im.DrillOriginals() {
		for _, l := range slices.Concat(m.Config().Listeners(), m.Config().AdvertisedListeners()) {
			if leadsTo(ctx, address, l) {
				return fmt.Errorf("this is a drill, and the real cluster's clients call %s: give "+
					"the listener %s another port", address, l.Name)
			}
		}
	}
	return nil
}

// leadsTo reports whether a client of an address may arrive at a listener of this machine.
func leadsTo(ctx context.Context, address string, l config.Listener) bool {
	host, port, _ := net.SplitHostPort(address) // a malformed address has no port
	if port != strconv.Itoa(int(l.Port)) {
		return false
	}
	bound := resolveHost(ctx, l.Host)
	everywhere := l.Host == "" || slices.ContainsFunc(bound, netip.Addr.IsUnspecified)
	return host == l.Host || slices.ContainsFunc(resolveHost(ctx, host), func(ip netip.Addr) bool {
		return slices.Contains(bound, ip) || everywhere && isLocal(ip)
	})
}

// resolveHost returns nothing for a name that does not resolve.
func resolveHost(ctx context.Context, host string) []netip.Addr {
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return ips
}

func isLocal(ip netip.Addr) bool {
	own, _ := net.InterfaceAddrs() // without them, only loopback counts
	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}
