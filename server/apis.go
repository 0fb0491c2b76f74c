package server

// apiTable returns every API that the broker serves. Routing, ApiVersions, the request metrics and
// docs/compatibility.md all derive from it. Each API also needs a row in the matrix of package
// security/access. A row is the key, the handler, the min and max version, and flags.
func (h *handlers) apiTable() apiTable {
	return apiTable{
		0:  serve(h.produce.handleProduce, 3, 13, zeroCopy|advertiseV0),
		1:  serve(h.fetch.handleFetch, 4, 18, 0),
		2:  serve(h.replicas.handleListOffsets, 1, 11, 0),
		3:  serve(h.metadata.handleMetadata, 0, 13, 0),
		8:  serve(h.groups.OffsetCommit, 2, 10, 0),
		9:  serve(h.groups.OffsetFetch, 1, 10, 0),
		10: serve(h.metadata.handleFindCoordinator, 0, 6, blocks),
		11: serve(h.groups.JoinGroup, 0, 9, blocks),
		12: serve(h.groups.Heartbeat, 0, 4, 0),
		13: serve(h.groups.LeaveGroup, 0, 5, blocks),
		14: serve(h.groups.SyncGroup, 0, 5, blocks),
		15: serve(h.groups.DescribeGroups, 0, 6, blocks),
		16: serve(h.groups.ListGroups, 0, 5, blocks),
		17: serve(handleSASLHandshake, 0, 1, onController|greeting),
		18: serve(h.versions.handleApiVersions, 0, 5, onController|greeting),
		19: serve(h.admin.handleCreateTopics, 2, 7, blocks|forwarded),
		20: serve(h.admin.handleDeleteTopics, 1, 6, blocks|forwarded),
		21: serve(h.replicas.handleDeleteRecords, 0, 2, blocks),
		22: serve(h.txns.handleInitProducerID, 0, 5, blocks),
		23: serve(h.replicas.handleOffsetForLeaderEpoch, 2, 4, 0),
		24: serve(h.txns.handleAddPartitionsToTxn, 0, 5, blocks),
		25: serve(h.txns.handleAddOffsetsToTxn, 0, 4, blocks),
		26: serve(h.txns.handleEndTxn, 0, 5, blocks),
		27: serve(h.markers.handleWriteTxnMarkers, 1, 2, blocks),
		28: serve(h.groups.TxnOffsetCommit, 0, 6, blocks),
		29: serve(h.admin.handleDescribeACLs, 1, 3, onController),
		30: serve(h.admin.handleCreateACLs, 1, 3, blocks|forwarded),
		31: serve(h.admin.handleDeleteACLs, 1, 3, blocks|forwarded),
		32: serve(h.admin.handleDescribeConfigs, 1, 4, blocks|onController),
		33: serve(h.admin.handleAlterConfigs, 0, 2, blocks|forwarded),
		34: serve(h.logDirs.handleAlterReplicaLogDirs, 1, 2, blocks),
		35: serve(h.logDirs.handleDescribeLogDirs, 1, 5, blocks),
		36: serve(handleSASLAuthenticate, 0, 2, onController|greeting),
		37: serve(h.admin.handleCreatePartitions, 0, 3, blocks|forwarded),
		38: serve(h.admin.handleCreateDelegationToken, 1, 3, blocks|forwarded),
		39: serve(h.admin.handleRenewDelegationToken, 1, 2, blocks|forwarded),
		40: serve(h.admin.handleExpireDelegationToken, 1, 2, blocks|forwarded),
		41: serve(h.admin.handleDescribeDelegationToken, 1, 3, onController),
		42: serve(h.groups.DeleteGroups, 0, 3, blocks),
		43: serve(h.admin.handleElectLeaders, 0, 2, blocks|forwarded),
		44: serve(h.admin.handleIncrementalAlterConfigs, 0, 1, blocks|forwarded),
		45: serve(h.admin.handleAlterPartitionReassignments, 0, 1, blocks|forwarded),
		46: serve(handleListPartitionReassignments, 0, 0, onController),
		47: serve(h.groups.OffsetDelete, 0, 0, blocks),
		48: serve(h.admin.handleDescribeClientQuotas, 0, 1, 0),
		49: serve(h.admin.handleAlterClientQuotas, 0, 1, blocks|forwarded),
		50: serve(h.admin.handleDescribeUserSCRAMCredentials, 0, 0, onController),
		51: serve(h.admin.handleAlterUserSCRAMCredentials, 0, 0, blocks|forwarded),
		55: serve(h.admin.handleDescribeQuorum, 0, 2, blocks|forwarded),
		57: serve(h.admin.handleUpdateFeatures, 0, 2, blocks|forwarded),
		60: serve(h.metadata.handleDescribeCluster, 0, 2, blocks|onController),
		61: serve(h.replicas.handleDescribeProducers, 0, 0, blocks),
		64: serve(h.admin.handleUnregisterBroker, 0, 0, blocks|forwarded),
		65: serve(h.txns.handleDescribeTransactions, 0, 0, blocks),
		66: serve(h.txns.handleListTransactions, 0, 2, blocks),
		68: serve(h.groups.ConsumerGroupHeartbeat, 0, 1, 0),
		69: serve(h.groups.ConsumerGroupDescribe, 0, 1, blocks),
		71: serve(h.telemetry.handleGetTelemetrySubscriptions, 0, 0, ifTelemetry),
		72: serve(h.telemetry.handlePushTelemetry, 0, 0, blocks|ifTelemetry),
		74: serve(h.admin.handleListConfigResources, 0, 1, 0),
		75: serve(h.metadata.handleDescribeTopicPartitions, 0, 0, blocks),
		76: serve(h.groups.ShareGroupHeartbeat, 1, 1, 0),
		77: serve(h.groups.ShareGroupDescribe, 1, 1, blocks),
		78: serve(h.delivery.ShareFetch, 1, 2, 0),
		79: serve(h.delivery.ShareAcknowledge, 1, 2, 0),
		83: serve(h.shareState.InitializeShareGroupState, 0, 0, blocks),
		84: serve(h.shareState.ReadShareGroupState, 0, 0, blocks),
		85: serve(h.shareState.WriteShareGroupState, 0, 1, 0),
		86: serve(h.shareState.DeleteShareGroupState, 0, 0, blocks),
		87: serve(h.shareState.ReadShareGroupStateSummary, 0, 1, blocks),
		88: serve(h.groups.StreamsGroupHeartbeat, 0, 1, blocks),
		89: serve(h.groups.StreamsGroupDescribe, 0, 1, blocks),
		90: serve(h.groups.DescribeShareGroupOffsets, 0, 1, blocks),
		91: serve(h.groups.AlterShareGroupOffsets, 0, 0, blocks),
		92: serve(h.groups.DeleteShareGroupOffsets, 0, 0, blocks),
		93: serve(h.groups.StreamsGroupTopologyDescriptionUpdate, 0, 0, 0),
	}
}

// addClusterAPIs adds the APIs that the nodes of a cluster send to their active controller. A
// single node does not serve them, because no other broker can join it.
func (h *handlers) addClusterAPIs(t apiTable) {
	const flags = blocks | betweenNodes
	t[56] = serve(h.controller.handleAlterPartition, 2, 3, flags)
	t[58] = serve(h.controller.handleEnvelope, 0, 0, flags)
	t[62] = serve(h.controller.handleBrokerRegistration, 0, 4, flags)
	t[63] = serve(h.controller.handleBrokerHeartbeat, 0, 1, flags)
	t[67] = serve(h.controller.handleAllocateProducerIDs, 0, 0, flags)
	t[73] = serve(h.controller.handleAssignReplicasToDirs, 0, 0, flags)
}
