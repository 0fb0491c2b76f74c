package server

import (
	"oncelog/cluster"
	"oncelog/internal/loglevel"
	"oncelog/internal/vfs"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/server/internal/groupapi"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/shareapi"
	"oncelog/telemetry"
)

// A topicPartition identifies a partition by topic name and index.
type topicPartition struct {
	topic string
	index int32
}

// handlers holds the receivers of the API table's methods. The table is bound to these fields in
// New. Server.wireHandlers fills them before the first request, and they are immutable afterwards.
type handlers struct {
	produce    produceHandler
	fetch      fetchHandler
	replicas   replicaHandler
	metadata   metadataHandler
	groups     groupapi.Handler
	shareState shareapi.Handler
	delivery   shareapi.Delivery
	txns       txnHandler
	markers    markerWriter
	admin      adminHandler
	controller controllerHandler
	logDirs    logDirHandler
	telemetry  telemetryHandler
	clients    clientsHandler // set by New
	budget     diskBudget     // set in New
	versions   versionsHandler
	traffic    trafficReporter
	host       hostReporter
}

// A replicaHandler serves the APIs that need only local replicas.
type replicaHandler struct {
	*handler.Node
	replicas *partition.LogDirs
}

// A metadataHandler serves the APIs with which clients find brokers, leaders and coordinators.
type metadataHandler struct {
	*handler.Node
	creator      *topicCreator
	coordinators *coordinators
	reports      map[report.Kind]reporter
}

// An adminHandler serves the APIs that manage topics, configs and other cluster metadata.
type adminHandler struct {
	*handler.Node
	ctrl    *controllerClient
	loggers *loglevel.Registry
}

// A controllerHandler serves the requests of other nodes. Only the active controller decides them,
// and other voters return NOT_CONTROLLER.
type controllerHandler struct {
	ctrl  *cluster.Controller
	apis  apiTable
	relay *relay // set by New
}

// A logDirHandler describes log directories and moves replicas between them.
type logDirHandler struct {
	*handler.Node
	replicas *partition.LogDirs
	mover    *replicaMover
	fs       vfs.FS
}

// A telemetryHandler serves the APIs for client metrics.
type telemetryHandler struct {
	*handler.Node
	receiver *telemetry.Receiver
}
