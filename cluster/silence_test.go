package cluster

import (
	"context"
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestOnlyOwnAddressesAreKnockedAt(t *testing.T) {
	at := func(hosts ...string) (endpoints []Endpoint) {
		for _, host := range hosts {
			endpoints = append(endpoints, Endpoint{Host: host, Port: 1})
		}
		return endpoints
	}
	other := &Broker{ID: 2, Endpoints: at("b", "balancer", "localhost")}
	for _, row := range []struct {
		endpoints              []Endpoint
		controller, seen, want string
	}{
		{at("a", "", "::1", "127.0.0.1"), "a:2", "a:1", "a:2 a:1"},
		{at("a", "balancer"), "", "balancer:1", "a:1"},
		{at("127.0.0.1"), "a:2", "", "a:2"},
		{at("127.0.0.1", "localhost", "balancer"), "", "", "127.0.0.1:1"},
		{at("a"), "localhost:2", "", "localhost:2 a:1"},
		{nil, "", "a:1", "a:1"},
	} {
		im := &Image{brokers: []*Broker{{ID: 1, Endpoints: row.endpoints}, other}}
		got := strings.Join(addressesOf(im, 1, row.controller, row.seen), " ")
		if got != row.want {
			t.Errorf("%+v: got %q", row, got)
		}
	}
}

func TestCloneHasMovedDespiteAddressesThatAllNodesHave(t *testing.T) {
	at := func(host string) []Endpoint {
		return []Endpoint{{Host: "localhost"}, {Host: "lb"}, {Host: host}}
	}
	im := &Image{brokers: []*Broker{{ID: 1, Endpoints: at("a")}, {ID: 2, Endpoints: at("b")}}}
	for host, want := range map[string]string{"a": "", "clone": "a:0"} {
		if got := im.movedFrom(Registration{BrokerID: 1, Endpoints: at(host)}); got != want {
			t.Errorf("at %s: %q, want %q", host, got, want)
		}
	}
}

// The node has one address that refuses connections, and another that fails in the given way.
func TestFailureOfThisMachineHoldsARemoval(t *testing.T) {
	for _, row := range []struct {
		err  error
		lost bool
		text string
	}{
		{&net.DNSError{IsNotFound: true}, true, "does not resolve"},
		{syscall.EHOSTUNREACH, true, "nothing answers"},
		{&net.DNSError{Err: "timeout", UnwrapErr: context.DeadlineExceeded}, false, "(timeout)"},
		{&net.DNSError{Err: "server misbehaving"}, false, "looked up (server misbehaving)"},
		{syscall.ENETUNREACH, false, "cannot be tried"},
	} {
		results := map[string]error{"a:1": syscall.ECONNREFUSED, "b:1": row.err}
		probe := func(_ context.Context, address string) error { return results[address] }
		m := new(manager)
		k := knockAt(t.Context(), probe, []string{"a:1", "b:1"})
		m.absences.Store(&map[int32]absence{1: {knock: k}})
		w := m.absenceWaits()[0]
		if m.isLost(1) != row.lost || strings.Contains(w.Text, "counts as lost") != row.lost ||
			(w.Remedy == "") != row.lost || !strings.Contains(w.Text, row.text) {
			t.Errorf("%v: lost is %t, with %+v", row.err, m.isLost(1), w)
		}
	}
}
