package adminapi

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// linkTimeout limits the check of another node, so that the report arrives before its caller's own
// timeout.
const linkTimeout = 2 * time.Second

// Host returns report.KindHost.
func (h *NodeReports) Host(
	ctx context.Context, req *network.Request, _ string,
) (report.Host, error) {
	im := h.Image()
	links := make(chan []report.HostLink, 1)
	go func() { links <- h.checkLinks(ctx, im) }()
	r := h.Prober.Describe(ctx, h.Config(), listenersOf(h.Node, req, im))
	r.Stranded = h.Stranded()
	r.ClusterID = im.ClusterID
	r.Version = cmp.Or(h.Version, "devel")
	r.Connections = int64(h.Network.Stats().Connections)
	r.Links = <-links
	r.Ended = time.Now()
	return r, nil
}

// listenersOf returns the listeners with the addresses that they advertise to the sender of r.
func listenersOf(
	h *handler.Node, r *network.Request, im *cluster.Image,
) (all []report.HostListener) {
	self := im.Broker(h.NodeID)
	for _, l := range h.Listeners {
		for i := 0; self != nil && i < len(self.Endpoints); i++ {
			if e := self.Endpoints[i]; e.Name == l.Name {
				bound, port := network.SplitAddr(l.Addr())
				if e.Host != "" && l.Name == r.Session.Listener.Name {
					e.Host, e.Port = h.Endpoint(r, self)
				}
				all = append(all, report.HostListener{
					Name: l.Name, Protocol: l.Protocol, Bound: bound,
					Host: e.Host, Port: cmp.Or(e.Port, port), Neighbors: h.Neighbors[l.Name] != nil,
				})
			}
		}
	}
	return all
}

// checkLinks tries the inter-broker and controller listeners of every other node.
func (h *NodeReports) checkLinks(ctx context.Context, im *cluster.Image) []report.HostLink {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	nodes := h.Metadata.Load().Quorum().Nodes
	links := make([]report.HostLink, 0, 2*len(nodes)) // never reallocated
	var wg sync.WaitGroup
	check := func(id int32, e cluster.Endpoint) {
		links = append(links, report.HostLink{
			Node: id, Listener: e.Name,
			Address: net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))),
		})
		link := &links[len(links)-1]
		wg.Go(func() {
			// An open connection would outlast a lost name or an expired certificate.
			if conn, _, err := h.Peers.Dialer.ConnectNode(ctx, id, e); err != nil {
				link.Error = err.Error()
			} else {
				conn.Close()
			}
		})
	}
	for _, n := range nodes {
		if n.ID == h.NodeID {
			continue
		}
		if e, err := h.Peers.Dialer.Broker(im, n.ID); err == nil {
			check(n.ID, e)
		}
		if e, err := h.Peers.Dialer.Controller(n.Address); err == nil {
			check(n.ID, e)
		}
	}
	wg.Wait()
	return links
}
