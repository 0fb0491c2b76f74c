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
	unchecked                 // a name does not resolve, or this machine has no route
	answering                 // something accepts connections
)

// A knock is the presence of a node, and the evidence as text.
type knock struct {
	presence presence
	evidence string
}

// addressesOf returns the addresses of a node's listeners that are known. Some arguments may be
// empty or nil.
func addressesOf(b *Broker, known ...string) (all []string) {
	if b != nil {
		for _, e := range b.Endpoints {
			if e.Host != "" {
				known = append(known, e.address())
			}
		}
	}
	for _, address := range known {
		if address != "" && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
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
		return knock{silent, "it has no known address"}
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
	_, lookup := errors.AsType[*net.DNSError](err)
	switch {
	case err == nil:
		return knock{answering, address + " accepts connections"}
	case lookup:
		return knock{unchecked, "the name of " + address + " does not resolve"}
	case errors.Is(err, syscall.ECONNREFUSED):
		return knock{silent, address + " refuses connections"}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded),
		errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH):
		return knock{silent, "nothing answers at " + address}
	}
	return knock{unchecked, fmt.Sprintf("%s cannot be tried (%s)", address,
		prose.Visible(err.Error()))}
}
