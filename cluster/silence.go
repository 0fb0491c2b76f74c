package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
)

// A node counts as lost only if it is silent. One that the others cannot talk to may be healthy,
// with an expired certificate, another password or a wrong clock.

// knockTimeout is how long a machine may take to accept a connection. It spans a retransmission.
const knockTimeout = 3 * time.Second

// A presence is what connections to the addresses of a node have shown.
type presence int

const (
	silent    presence = iota // each address has refused the connection, or nothing has answered
	nameless                  // a name does not exist
	unchecked                 // a lookup has failed, or this machine has no route
	answering                 // something accepts connections
)

// A knock is the presence of a node, and the evidence as text.
type knock struct {
	presence presence
	evidence string
}

// provesLoss reports whether the node may be replaced without an operator. A name that does not
// exist is no obstacle, because that is how a deleted container looks.
func (k knock) provesLoss() bool { return k.presence == silent || k.presence == nameless }

// addressesOf returns the known addresses at which only the node would answer. controller is the
// address of its controller listener, and seen are earlier ones of its broker. Any may be empty.
func addressesOf(im *Image, id int32, controller string, seen ...string) (all []string) {
	known := slices.Clone(seen)
	var shared []string // as of a load balancer
	for _, b := range im.Brokers() {
		for _, e := range b.Endpoints {
			switch {
			case e.Host == "":
			case b.ID == id:
				known = append(known, e.address())
			default:
				shared = append(shared, e.address())
			}
		}
	}
	if controller != "" {
		all = append(all, controller)
	}
	for _, address := range known {
		if address != "" && !slices.Contains(shared, address) && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	// The other nodes dial the controller's address, so it counts even if it is a loopback one.
	callable := append(Callable(all), controller)
	return slices.DeleteFunc(all, func(a string) bool { return !slices.Contains(callable, a) })
}

// unlessTaken returns a node's controller address, or "" if another node has joined at it.
func unlessTaken(nodes []quorum.Node, id int32, address string) string {
	for _, n := range nodes {
		if n.ID != id && n.Address == address {
			return ""
		}
	}
	return address
}

// Callable returns those of a node's addresses at which another node can call it. A loopback
// address beside others is for the clients on that node's machine, and would lead to an unrelated
// process on this one.
func Callable(addresses []string) []string {
	remote := slices.DeleteFunc(slices.Clone(addresses), isLoopback)
	if len(remote) == 0 {
		return slices.Clone(addresses)
	}
	return remote
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address has no host
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// knockAt opens a connection to each address, and closes it.
func knockAt(
	ctx context.Context, probe func(context.Context, string) error, addresses []string,
) knock {
	ctx, cancel := context.WithTimeout(ctx, knockTimeout)
	defer cancel()
	knocks := make([]knock, len(addresses))
	var probing sync.WaitGroup
	for i, address := range addresses {
		probing.Go(func() { knocks[i] = knockOf(prose.Visible(address), probe(ctx, address)) })
	}
	probing.Wait()
	if len(knocks) == 0 {
		return knock{silent, "it has no known address of its own"}
	}
	var result knock
	for _, k := range knocks {
		result.presence = max(result.presence, k.presence)
	}
	var evidence []string
	for _, k := range knocks {
		if k.presence == result.presence {
			evidence = append(evidence, k.evidence)
		}
	}
	result.evidence = strings.Join(evidence, ", and ")
	return result
}

// knockOf interprets the result of one connection.
func knockOf(address string, err error) knock {
	dns, lookup := errors.AsType[*net.DNSError](err)
	switch {
	case err == nil:
		return knock{answering, address + " accepts connections"}
	case lookup && dns.IsNotFound:
		return knock{nameless, "the name of " + address + " does not resolve"}
	case lookup:
		return knock{unchecked, fmt.Sprintf("the name of %s cannot be looked up (%s)", address,
			prose.Visible(dns.Err))}
	case errors.Is(err, syscall.ECONNREFUSED):
		return knock{silent, address + " refuses connections"}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded),
		errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH):
		return knock{silent, "nothing answers at " + address}
	}
	return knock{unchecked, fmt.Sprintf("%s cannot be tried (%s)", address,
		prose.Visible(err.Error()))}
}
