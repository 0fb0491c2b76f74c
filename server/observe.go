package server

import "oncelog/network"

// observed returns a handler that shows each request to observe, if that is not nil.
func observed(h network.Handler, observe func(*network.Request)) network.Handler {
	if observe == nil {
		return h
	}
	return observer{h, observe}
}

type observer struct {
	network.Handler
	observe func(*network.Request)
}

func (o observer) Handle(r *network.Request) network.Pending {
	o.observe(r)
	return o.Handler.Handle(r)
}
