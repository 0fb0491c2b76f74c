package server

import "oncelog/network"

// observed returns a handler that shows each request to observe, if that is not nil.
func observed(h network.Handler, observe func(*network.Request)) network.Handler {
	if observe == nil {
		return h
	}
	return observedHandler{h, observe}
}

type observedHandler struct {
	network.Handler
	observe func(*network.Request)
}

func (o observedHandler) Handle(r *network.Request) network.Pending {
	o.observe(r)
	return o.Handler.Handle(r)
}
