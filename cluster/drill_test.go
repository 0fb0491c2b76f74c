package cluster

import (
	"fmt"
	"testing"
)

func TestDrillKnowsSharedAndLoopbackAddresses(t *testing.T) {
	balancer := Endpoint{Host: "balancer", Port: 1}
	im := &Image{brokers: []*Broker{
		{ID: 1, Endpoints: []Endpoint{balancer, {Host: "localhost", Port: 2}}},
		{ID: 2, Endpoints: []Endpoint{balancer, {Host: "b", Port: 2}}},
	}}
	if got := fmt.Sprint(im.afterDrill().Originals); got != "[b:2 balancer:1 localhost:2]" {
		t.Error(got)
	}
}
