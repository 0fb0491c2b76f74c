package access

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// A row holds the authorization of an API and, if it is administrative, its audit.
type row struct {
	rule  rule
	audit auditor
}

// A rule calls the handler with the allowed part of a request, or responds in its place.
type rule func(check) network.Pending

// matrix is indexed by API key. The comment of each rule states the rights that it requires.
var matrix = [...]row{
	0:  {rule: by(produce)},
	1:  {rule: by(fetch)},
	2:  {rule: by(listOffsets)},
	3:  {rule: by(metadata)},
	8:  {by(offsetCommit), audited(auditOffsetCommit)},
	9:  {rule: by(offsetFetch)},
	10: {rule: by(findCoordinator)},
	11: {rule: by(joinGroup)},
	12: {rule: by(heartbeat)},
	13: {rule: by(leaveGroup)},
	14: {rule: by(syncGroup)},
	15: {rule: by(describeGroups)},
	16: {rule: listGroups},
	17: {rule: public}, // SaslHandshake
	18: {rule: public}, // ApiVersions
	19: {by(createTopics), audited(auditCreateTopics)},
	20: {by(deleteTopics), audited(auditDeleteTopics)},
	21: {by(deleteRecords), audited(auditDeleteRecords)},
	22: {rule: by(initProducerID)},
	23: {rule: by(offsetForLeaderEpoch)},
	24: {rule: by(addPartitionsToTxn)},
	25: {rule: by(addOffsetsToTxn)},
	26: {rule: by(endTxn)},
	27: {by(writeTxnMarkers), audited(auditWriteTxnMarkers)},
	28: {rule: by(txnOffsetCommit)},
	29: {rule: onCluster(opDescribe, denyDescribeACLs)},
	30: {onCluster(opAlter, denyCreateACLs), audited(auditCreateACLs)},
	31: {onCluster(opAlter, denyDeleteACLs), audited(auditDeleteACLs)},
	32: {rule: by(describeConfigs)},
	33: {by(alterConfigs), audited(auditAlterConfigs)},
	34: {onCluster(opAlter, denyAlterReplicaLogDirs), audited(auditAlterReplicaLogDirs)},
	35: {rule: onCluster(opDescribe, denyTopLevel)}, // DescribeLogDirs
	36: {rule: public},                              // SaslAuthenticate
	37: {by(createPartitions), audited(auditCreatePartitions)},
	38: {byTokenOwner, audited(auditCreateToken)},
	39: {byTokenOwner, audited(auditRenewToken)},
	40: {byTokenOwner, audited(auditExpireToken)},
	41: {rule: byTokenOwner}, // DescribeDelegationToken
	42: {by(deleteGroups), audited(auditDeleteGroups)},
	43: {onCluster(opAlter, denyElectLeaders), audited(auditElectLeaders)},
	44: {by(incrementalAlterConfigs), audited(auditIncrementalAlterConfigs)},
	45: {onCluster(opAlter, denyAlterReassignments), audited(auditAlterReassignments)},
	46: {rule: onCluster(opDescribe, denyListReassignments)},
	47: {by(offsetDelete), audited(auditOffsetDelete)},
	48: {rule: onCluster(opDescribeConfigs, denyTopLevel)}, // DescribeClientQuotas
	49: {onCluster(opAlterConfigs, denyAlterQuotas), audited(auditAlterQuotas)},
	50: {rule: onCluster(opDescribe, denyDescribeSCRAM)},
	51: {onCluster(opAlter, denyAlterSCRAM), audited(auditAlterSCRAM)},
	55: {rule: onCluster(opDescribe, denyDescribeQuorum)},
	56: {rule: onCluster(opClusterAction, denyTopLevel)}, // AlterPartition
	57: {onCluster(opAlter, denyUpdateFeatures), audited(auditUpdateFeatures)},
	58: {rule: onCluster(opClusterAction, denyTopLevel)}, // Envelope
	60: {rule: describeCluster},
	61: {rule: by(describeProducers)},
	62: {rule: onCluster(opClusterAction, denyTopLevel)}, // BrokerRegistration
	63: {rule: onCluster(opClusterAction, denyTopLevel)}, // BrokerHeartbeat
	64: {onCluster(opAlter, denyWithMessage), audited(auditUnregisterBroker)},
	65: {rule: by(describeTransactions)},
	66: {rule: listTransactions},
	67: {rule: onCluster(opClusterAction, denyTopLevel)}, // AllocateProducerIDs
	68: {rule: by(consumerGroupHeartbeat)},
	69: {rule: by(consumerGroupDescribe)},
	71: {rule: public},                                     // GetTelemetrySubscriptions
	72: {rule: public},                                     // PushTelemetry
	73: {rule: onCluster(opClusterAction, denyTopLevel)},   // AssignReplicasToDirs
	74: {rule: onCluster(opDescribeConfigs, denyTopLevel)}, // ListConfigResources
	75: {rule: by(describeTopicPartitions)},
	76: {rule: by(shareGroupHeartbeat)},
	77: {rule: by(shareGroupDescribe)},
	78: {rule: by(shareFetch)},
	79: {rule: by(shareAcknowledge)},
	80: {onCluster(opAlter, denyWithMessage), audited(auditAddRaftVoter)},
	81: {onCluster(opAlter, denyWithMessage), audited(auditRemoveRaftVoter)},
	83: {rule: onCluster(opClusterAction, denyShareState)}, // InitializeShareGroupState
	84: {rule: onCluster(opClusterAction, denyShareState)}, // ReadShareGroupState
	85: {rule: onCluster(opClusterAction, denyShareState)}, // WriteShareGroupState
	86: {rule: onCluster(opClusterAction, denyShareState)}, // DeleteShareGroupState
	87: {rule: onCluster(opClusterAction, denyShareState)}, // ReadShareGroupStateSummary
	88: {rule: by(streamsGroupHeartbeat)},
	89: {rule: by(streamsGroupDescribe)},
	90: {rule: by(describeShareGroupOffsets)},
	91: {by(alterShareGroupOffsets), audited(auditAlterShareGroupOffsets)},
	92: {by(deleteShareGroupOffsets), audited(auditDeleteShareGroupOffsets)},
	93: {rule: by(streamsGroupTopologyDescriptionUpdate)},
	94: {onCluster(opAlter, denyWithMessage), audited(auditUnregisterController)},
}

// rowOf returns the row of any key. A missing row is the zero value.
func rowOf(key int16) row {
	if key < 0 || int(key) >= len(matrix) {
		return row{}
	}
	return matrix[key]
}

// HasRule reports whether the matrix has a row for an API.
func HasRule(key int16) bool { return rowOf(key).rule != nil }

// public requires no right.
func public(c check) network.Pending { return c.pass() }

// byTokenOwner leaves the decision to the handler, which knows who owns and may renew a token.
func byTokenOwner(c check) network.Pending { return c.pass() }

// by adapts a rule that takes its typed request.
func by[Req kmsg.Request](typed func(check, Req) network.Pending) rule {
	return func(c check) network.Pending { return typed(c, c.r.Body.(Req)) }
}

// onCluster requires op on the cluster. deny builds the response for a client without it.
func onCluster[Req kmsg.Request](
	op kmsg.ACLOperation, deny func(Req, *refusal) kmsg.Response,
) rule {
	return func(c check) network.Pending {
		if why := c.require(op, Cluster); why != nil {
			return c.reject(deny(c.r.Body.(Req), why))
		}
		return c.pass()
	}
}
