package workload

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	routerTimeout = 2 * time.Second // of one request
	missedTurns   = 16
)

// A DialFunc opens a connection to a broker.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// A router sends requests without retries, so that its caller knows what may have taken effect. It
// is owned by one goroutine.
type router struct {
	ctx    context.Context
	name   string
	dial   DialFunc
	seeds  Brokers
	turn   int
	conns  map[string]*protocol.Client // by address
	misses map[string]int              // the turns that a seed has yet to miss

	coordinator string // the address; "" if it must be looked up
}

func send[R kmsg.Response](r *router, address string, req kmsg.Request) (resp R, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, routerTimeout)
	defer cancel()
	if r.conns[address] == nil {
		conn, err := r.dial(ctx, "tcp", address)
		if err != nil {
			return resp, err
		}
		r.conns[address] = protocol.NewClient(conn, r.name)
	}
	answer, err := r.conns[address].Request(ctx, req)
	if err != nil {
		r.conns[address].Close()
		delete(r.conns, address)
		return resp, err
	}
	return answer.(R), nil
}

// sendToAny takes the seeds in turn. One that has failed misses some turns, or the timeouts of
// removed nodes would take most of a member's time, and could always hit the same partition.
func sendToAny[R kmsg.Response](r *router, req kmsg.Request) (R, error) {
	for {
		r.turn++
		address := r.seeds[r.turn%len(r.seeds)]
		r.misses[address]--
		if r.misses[address] >= 0 {
			continue
		}
		resp, err := send[R](r, address, req)
		if err != nil {
			r.misses[address] = missedTurns
		}
		return resp, err
	}
}

// sendToCoordinator returns the error of the transport, or else the one that code finds.
func sendToCoordinator[R kmsg.Response](
	r *router, group string, req kmsg.Request, code func(R) int16,
) (resp R, err error) {
	if r.coordinator == "" {
		found, err := sendToAny[*kmsg.FindCoordinatorResponse](r,
			&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group})
		if err != nil || found.ErrorCode != 0 {
			return resp, kerr.CoordinatorNotAvailable
		}
		r.coordinator = hostPort(found.Host, found.Port)
	}
	resp, err = send[R](r, r.coordinator, req)
	if err == nil {
		err = kerr.ErrorForCode(code(resp))
	}
	if err != nil {
		r.coordinator = ""
	}
	return resp, err
}

// leaderOf returns the address of a partition's leader, or "".
func (r *router) leaderOf(topic [16]byte, partition int32) string {
	resp, err := sendToAny[*kmsg.MetadataResponse](r,
		&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: topic}}})
	if err != nil {
		return ""
	}
	for _, p := range resp.Topics[0].Partitions {
		for _, b := range resp.Brokers {
			if p.Partition == partition && p.Leader == b.NodeID {
				return hostPort(b.Host, b.Port)
			}
		}
	}
	return ""
}

func hostPort(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

func (r *router) close() {
	for _, address := range slices.Sorted(maps.Keys(r.conns)) {
		r.conns[address].Close()
	}
}
