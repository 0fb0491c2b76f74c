package tools

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/admin"
	"oncelog/internal/admin/bench"
	"oncelog/internal/admin/consume"
	"oncelog/internal/admin/produce"
	"oncelog/internal/admin/queue"
	"oncelog/internal/kclient"
	"oncelog/internal/outbox/relay"
	"oncelog/security"
	"oncelog/survey"
	"oncelog/survey/health"
)

// Admin manages the users, ACLs and nodes of a running cluster, and runs the commands that move
// records. It is owned by one goroutine.
type Admin = admin.Admin

// The types of the parameters and results of Admin's methods.
type (
	BenchLoad       = bench.Load
	BenchOptions    = bench.Options
	Cause           = health.Cause
	Cluster         = kclient.Cluster
	ConsumeOptions  = consume.Options
	Election        = health.Election
	NodeStatus      = health.NodeStatus
	OutboxOptions   = relay.Options
	PartitionStatus = health.PartitionStatus
	ProduceOptions  = produce.Options
	Produced        = produce.Result
	Queue           = queue.Queue
	QueuePartition  = queue.Partition
	RedriveOptions  = queue.RedriveOptions
	ReplaceOptions  = health.ReplaceOptions
	Status          = health.Status
)

// NewAdmin takes a client's properties. It connects on first use.
func NewAdmin(values map[string]string) (Admin, error) { return admin.New(values) }

// AdminOver returns an Admin that sends every request through c, and so has the rights of c. It
// opens no socket. Its memory is limited, because it runs inside a broker.
func AdminOver(c survey.Cluster) Admin { return admin.Over(c) }

// Operations returns the operations that a type of resource has, by their names in Kafka.
func Operations(kind kmsg.ACLResourceType) map[string]kmsg.ACLOperation {
	return admin.Operations(kind)
}

// OperationName returns Kafka's name for op.
func OperationName(op kmsg.ACLOperation) string { return security.OperationName(op) }
