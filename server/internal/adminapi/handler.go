package adminapi

import (
	"oncelog/cluster"
	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/telemetry"
)

// A Handler serves the APIs that manage topics, configs and other cluster metadata.
type Handler struct {
	*handler.Node
	Controller *ControllerClient
	Loggers    *loglevel.Registry
	ProcessID  protocol.UUID // see report.AskForProcessID
}

// A Discovery serves the APIs with which clients find brokers, leaders and coordinators.
type Discovery struct {
	*handler.Node
	Creator      *TopicCreator
	Coordinators *handler.Coordinators
}

// A Voter serves the requests of other nodes. Only the active controller decides them, and other
// voters return NOT_CONTROLLER.
type Voter struct {
	Controller *cluster.Controller
	Relay      *Relay
	// Forwarded returns the handler for a request in an Envelope, without the access check.
	Forwarded func(protocol.RequestHeader) (func(*network.Request) network.Pending, error)
}

// A Telemetry serves the APIs for client metrics.
type Telemetry struct {
	*handler.Node
	Receiver *telemetry.Receiver
}
