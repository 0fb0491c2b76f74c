package admin

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// operations lists the operations of each type of resource, in the order of Kafka's messages.
var operations = map[kmsg.ACLResourceType]string{
	kmsg.ACLResourceTypeTopic: "ALL READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS " +
		"ALTER_CONFIGS",
	kmsg.ACLResourceTypeGroup: "ALL READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
	kmsg.ACLResourceTypeCluster: "ALL CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS " +
		"ALTER_CONFIGS IDEMPOTENT_WRITE",
	kmsg.ACLResourceTypeTransactionalId: "ALL WRITE DESCRIBE TWO_PHASE_COMMIT",
	kmsg.ACLResourceTypeDelegationToken: "ALL DESCRIBE",
	kmsg.ACLResourceTypeUser:            "ALL CREATE_TOKENS DESCRIBE_TOKENS",
}

// OperationNames returns Kafka's names for the operations that a type of resource has.
func OperationNames(kind kmsg.ACLResourceType) []string { return strings.Fields(operations[kind]) }

// Operations returns the operations that a type of resource has, by their names in Kafka.
func Operations(kind kmsg.ACLResourceType) map[string]kmsg.ACLOperation {
	all := map[string]kmsg.ACLOperation{}
	for _, name := range OperationNames(kind) {
		all[name] = OperationNamed(name)
	}
	return all
}

// OperationNamed returns the operation that has one of Kafka's names, or else UNKNOWN.
func OperationNamed(name string) kmsg.ACLOperation {
	op := security.TwoPhaseCommit
	for op > kmsg.ACLOperationUnknown && security.OperationName(op) != name {
		op--
	}
	return op
}
