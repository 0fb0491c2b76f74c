package cluster

import (
	"strings"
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
