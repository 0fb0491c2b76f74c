package server

import "github.com/twmb/franz-go/pkg/kmsg"

// apiTable returns every API that the broker serves. Routing, ApiVersions, the request metrics and
// docs/compatibility.md all derive from it.
func (h *handlers) apiTable() apiTable {
	return apiTable{
		// key: handler, min and max version, required ACL, flags
		0:  serve(h.produce.handleProduce, 3, 13, topicWrite, zeroCopy|advertiseV0),
		1:  serve(h.fetch.handleFetch, 4, 18, topicRead, 0),
		2:  serve(h.replicas.handleListOffsets, 1, 11, topicDescribe, 0),
		3:  serve(h.metadata.handleMetadata, 0, 13, topicDescribe, 0),
		8:  serve(h.groups.handleOffsetCommit, 2, 10, groupRead, 0),
		9:  serve(h.groups.handleOffsetFetch, 1, 10, groupDescribe, 0),
		10: serve(h.metadata.handleFindCoordinator, 0, 6, groupDescribe, blocks),
		11: serve(h.groups.handleJoinGroup, 0, 9, groupRead, blocks),
		12: serve(h.groups.handleHeartbeat, 0, 4, groupRead, 0),
		13: serve(h.groups.handleLeaveGroup, 0, 5, groupRead, blocks),
		14: serve(h.groups.handleSyncGroup, 0, 5, groupRead, blocks),
		15: serve(h.groups.handleDescribeGroups, 0, 6, groupDescribe, blocks),
		16: serve(h.groups.handleListGroups, 0, 5, groupDescribe, blocks),
		17: serve(handleSASLHandshake, 0, 1, noACL, onController),
		18: serve(h.versions.handleApiVersions, 0, 5, noACL, onController),
		19: serve(h.admin.handleCreateTopics, 2, 7, clusterCreate, blocks|onController),
		20: serve(h.admin.handleDeleteTopics, 1, 6, topicDelete, blocks|onController),
		21: serve(h.replicas.handleDeleteRecords, 0, 2, topicDelete, blocks),
		22: serve(h.txns.handleInitProducerID, 0, 5, txnWrite, blocks),
		23: serve(h.replicas.handleOffsetForLeaderEpoch, 2, 4, topicDescribe, 0),
		24: serve(h.txns.handleAddPartitionsToTxn, 0, 5, txnWrite, blocks),
		25: serve(h.txns.handleAddOffsetsToTxn, 0, 4, txnWrite, blocks),
		26: serve(h.txns.handleEndTxn, 0, 5, txnWrite, blocks),
		27: serve(h.markers.handleWriteTxnMarkers, 1, 2, clusterAction, blocks),
		28: serve(h.groups.handleTxnOffsetCommit, 0, 6, txnWrite, blocks),
		29: serve(h.admin.handleDescribeACLs, 1, 3, clusterDescribe, onController),
		30: serve(h.admin.handleCreateACLs, 1, 3, clusterAlter, blocks|onController),
		31: serve(h.admin.handleDeleteACLs, 1, 3, clusterAlter, blocks|onController),
		32: serve(h.admin.handleDescribeConfigs, 1, 4, topicDescribeConfigs, blocks|onController),
		33: serve(h.admin.handleAlterConfigs, 0, 2, topicAlterConfigs, blocks|onController),
		34: serve(h.logDirs.handleAlterReplicaLogDirs, 1, 2, clusterAlter, blocks),
		35: serve(h.logDirs.handleDescribeLogDirs, 1, 5, clusterDescribe, blocks),
		36: serve(handleSASLAuthenticate, 0, 2, noACL, onController),
		37: serve(h.admin.handleCreatePartitions, 0, 3, topicAlter, blocks|onController),
		38: serve(h.admin.handleCreateDelegationToken, 1, 3, noACL, blocks|onController),
		39: serve(h.admin.handleRenewDelegationToken, 1, 2, noACL, blocks|onController),
		40: serve(h.admin.handleExpireDelegationToken, 1, 2, noACL, blocks|onController),
		41: serve(h.admin.handleDescribeDelegationToken, 1, 3, tokenDescribe, onController),
		42: serve(h.groups.handleDeleteGroups, 0, 3, groupDelete, blocks),
		43: serve(h.admin.handleElectLeaders, 0, 2, clusterAlter, blocks|onController),
		44: serve(h.admin.handleIncrementalAlterConfigs, 0, 1, topicAlterConfigs,
			blocks|onController),
		45: serve(h.admin.handleAlterPartitionReassignments, 0, 1, clusterAlter,
			blocks|onController),
		46: serve(handleListPartitionReassignments, 0, 0, clusterDescribe, onController),
		47: serve(h.groups.handleOffsetDelete, 0, 0, groupDelete, blocks),
		48: serve(h.admin.handleDescribeClientQuotas, 0, 1, clusterDescribeConfigs, 0),
		49: serve(h.admin.handleAlterClientQuotas, 0, 1, clusterAlterConfigs, blocks|onController),
		50: serve(h.admin.handleDescribeUserSCRAMCredentials, 0, 0, clusterDescribe, onController),
		51: serve(h.admin.handleAlterUserSCRAMCredentials, 0, 0, clusterAlter, blocks|onController),
		55: serve(h.admin.handleDescribeQuorum, 0, 2, clusterDescribe, onController),
		57: serve(h.admin.handleUpdateFeatures, 0, 2, clusterAlter, blocks|onController),
		60: serve(h.metadata.handleDescribeCluster, 0, 2, clusterDescribe, blocks|onController),
		61: serve(h.replicas.handleDescribeProducers, 0, 0, topicRead, blocks),
		64: serve(h.admin.handleUnregisterBroker, 0, 0, clusterAlter, blocks|onController),
		65: serve(h.txns.handleDescribeTransactions, 0, 0, txnDescribe, blocks),
		66: serve(h.txns.handleListTransactions, 0, 2, txnDescribe, blocks),
		71: serve(h.telemetry.handleGetTelemetrySubscriptions, 0, 0, noACL, ifTelemetry),
		72: serve(h.telemetry.handlePushTelemetry, 0, 0, noACL, blocks|ifTelemetry),
		74: serve(h.admin.handleListConfigResources, 0, 1, clusterDescribeConfigs, 0),
		75: serve(h.metadata.handleDescribeTopicPartitions, 0, 0, topicDescribe, blocks),
	}
}

// The ACLs that APIs require.
var (
	noACL                  = acl{}
	topicRead              = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationRead}
	topicWrite             = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationWrite}
	topicDescribe          = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationDescribe}
	topicDelete            = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationDelete}
	topicAlter             = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationAlter}
	groupRead              = acl{kmsg.ACLResourceTypeGroup, kmsg.ACLOperationRead}
	groupDescribe          = acl{kmsg.ACLResourceTypeGroup, kmsg.ACLOperationDescribe}
	groupDelete            = acl{kmsg.ACLResourceTypeGroup, kmsg.ACLOperationDelete}
	txnWrite               = acl{kmsg.ACLResourceTypeTransactionalId, kmsg.ACLOperationWrite}
	txnDescribe            = acl{kmsg.ACLResourceTypeTransactionalId, kmsg.ACLOperationDescribe}
	clusterCreate          = acl{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationCreate}
	clusterDescribe        = acl{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationDescribe}
	clusterAlter           = acl{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationAlter}
	clusterDescribeConfigs = acl{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationDescribeConfigs}
	clusterAlterConfigs    = acl{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationAlterConfigs}
	tokenDescribe          = acl{kmsg.ACLResourceTypeDelegationToken, kmsg.ACLOperationDescribe}
	clusterAction          = acl{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationClusterAction}
	topicDescribeConfigs   = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationDescribeConfigs}
	topicAlterConfigs      = acl{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationAlterConfigs}
)
