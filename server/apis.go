package server

import (
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/dataapi"
	"oncelog/server/internal/groupapi"
	"oncelog/server/internal/mirror"
	"oncelog/server/internal/shareapi"
	"oncelog/server/internal/txnapi"
)

// handlers holds the receivers of the methods in the tables of APIs and operations. New binds the
// tables to these fields. wiring.go fills them before the first request, and they are immutable
// afterwards.
type handlers struct {
	data       dataapi.Handler
	logDirs    dataapi.LogDirs
	txns       txnapi.Handler
	markers    *txnapi.MarkerWriter // set before the table is bound
	groups     groupapi.Handler
	shareState shareapi.Handler
	delivery   shareapi.Delivery
	admin      adminapi.Handler
	discovery  adminapi.Discovery
	voter      adminapi.Voter
	telemetry  adminapi.Telemetry
	versions   adminapi.Versions
	reports    adminapi.NodeReports
	process    adminapi.Process
	management adminapi.Management
	mirror     mirror.Mirror
}

// apiTable returns every API that the broker serves. Routing, ApiVersions, the request metrics and
// docs/compatibility.md all derive from it. Each API also needs a row in the matrix of package
// security/access. A row is the key, the handler, the min and max version, and flags.
func (h *handlers) apiTable() apiTable {
	return h.withShareState(apiTable{
		0:  serve(h.data.Produce, 3, 13, zeroCopy|advertiseV0),
		1:  serve(h.data.Fetch, 4, 18, 0),
		2:  serve(h.data.ListOffsets, 1, 11, 0),
		3:  serve(h.discovery.Metadata, 0, 13, 0),
		8:  serve(h.groups.OffsetCommit, 2, 10, 0),
		9:  serve(h.groups.OffsetFetch, 1, 10, 0),
		10: serve(h.discovery.FindCoordinator, 0, 6, blocks),
		11: serve(h.groups.JoinGroup, 0, 9, blocks),
		12: serve(h.groups.Heartbeat, 0, 4, 0),
		13: serve(h.groups.LeaveGroup, 0, 5, blocks),
		14: serve(h.groups.SyncGroup, 0, 5, blocks),
		15: serve(h.groups.DescribeGroups, 0, 6, blocks),
		16: serve(h.groups.ListGroups, 0, 5, blocks),
		17: serve(adminapi.SASLHandshake, 0, 1, onController|negotiation),
		18: serve(h.versions.ApiVersions, 0, 5, onController|negotiation),
		19: serve(h.admin.CreateTopics, 2, 7, blocks|forwarded),
		20: serve(h.admin.DeleteTopics, 1, 6, blocks|forwarded),
		21: serve(h.data.DeleteRecords, 0, 2, blocks),
		22: serve(h.txns.InitProducerID, 0, 5, blocks),
		23: serve(h.data.OffsetForLeaderEpoch, 2, 4, 0),
		24: serve(h.txns.AddPartitionsToTxn, 0, 5, blocks),
		25: serve(h.txns.AddOffsetsToTxn, 0, 4, blocks),
		26: serve(h.txns.EndTxn, 0, 5, blocks),
		27: serve(h.markers.WriteTxnMarkers, 1, 2, blocks),
		28: serve(h.groups.TxnOffsetCommit, 0, 6, blocks),
		29: serve(h.admin.DescribeACLs, 1, 3, onController),
		30: serve(h.admin.CreateACLs, 1, 3, blocks|forwarded),
		31: serve(h.admin.DeleteACLs, 1, 3, blocks|forwarded),
		32: serve(h.admin.DescribeConfigs, 1, 4, blocks|onController),
		33: serve(h.admin.AlterConfigs, 0, 2, blocks|forwarded),
		34: serve(h.logDirs.AlterReplicaLogDirs, 1, 2, blocks),
		35: serve(h.logDirs.DescribeLogDirs, 1, 5, blocks),
		36: serve(adminapi.SASLAuthenticate, 0, 2, onController|negotiation),
		37: serve(h.admin.CreatePartitions, 0, 3, blocks|forwarded),
		38: serve(h.admin.CreateDelegationToken, 1, 3, blocks|forwarded),
		39: serve(h.admin.RenewDelegationToken, 1, 2, blocks|forwarded),
		40: serve(h.admin.ExpireDelegationToken, 1, 2, blocks|forwarded),
		41: serve(h.admin.DescribeDelegationToken, 1, 3, onController),
		42: serve(h.groups.DeleteGroups, 0, 3, blocks),
		43: serve(h.admin.ElectLeaders, 0, 2, blocks|forwarded),
		44: serve(h.admin.IncrementalAlterConfigs, 0, 1, blocks|forwarded),
		45: serve(h.admin.AlterPartitionReassignments, 0, 1, blocks|forwarded),
		46: serve(h.admin.ListPartitionReassignments, 0, 0, blocks|onController),
		47: serve(h.groups.OffsetDelete, 0, 0, blocks),
		48: serve(h.admin.DescribeClientQuotas, 0, 1, 0),
		49: serve(h.admin.AlterClientQuotas, 0, 1, blocks|forwarded),
		50: serve(h.admin.DescribeUserSCRAMCredentials, 0, 0, onController),
		51: serve(h.admin.AlterUserSCRAMCredentials, 0, 0, blocks|forwarded),
		55: serve(h.admin.DescribeQuorum, 0, 2, blocks|forwarded),
		57: serve(h.admin.UpdateFeatures, 0, 2, blocks|forwarded),
		60: serve(h.discovery.DescribeCluster, 0, 2, blocks|onController),
		61: serve(h.data.DescribeProducers, 0, 0, blocks),
		64: serve(h.admin.UnregisterBroker, 0, 0, blocks|forwarded),
		65: serve(h.txns.DescribeTransactions, 0, 0, blocks),
		66: serve(h.txns.ListTransactions, 0, 2, blocks),
		68: serve(h.groups.ConsumerGroupHeartbeat, 0, 1, 0),
		69: serve(h.groups.ConsumerGroupDescribe, 0, 1, blocks),
		71: serve(h.telemetry.GetTelemetrySubscriptions, 0, 0, ifTelemetry),
		72: serve(h.telemetry.PushTelemetry, 0, 0, blocks|ifTelemetry),
		74: serve(h.admin.ListConfigResources, 0, 1, 0),
		75: serve(h.discovery.DescribeTopicPartitions, 0, 0, blocks),
		76: serve(h.groups.ShareGroupHeartbeat, 1, 1, 0),
		77: serve(h.groups.ShareGroupDescribe, 1, 1, blocks),
		78: serve(h.delivery.ShareFetch, 1, 2, 0),
		79: serve(h.delivery.ShareAcknowledge, 1, 2, 0),
		80: serve(h.admin.AddRaftVoter, 0, 1, blocks|forwarded),
		81: serve(h.admin.RemoveRaftVoter, 0, 0, blocks|forwarded),
		88: serve(h.groups.StreamsGroupHeartbeat, 0, 1, blocks),
		89: serve(h.groups.StreamsGroupDescribe, 0, 1, blocks),
		90: serve(h.groups.DescribeShareGroupOffsets, 0, 1, blocks),
		91: serve(h.groups.AlterShareGroupOffsets, 0, 0, blocks),
		92: serve(h.groups.DeleteShareGroupOffsets, 0, 0, blocks),
		93: serve(h.groups.StreamsGroupTopologyDescriptionUpdate, 0, 0, 0),
		94: serve(h.admin.UnregisterController, 0, 0, blocks|forwarded),
	})
}

// withShareState adds the APIs that brokers send to the share coordinator.
func (h *handlers) withShareState(t apiTable) apiTable {
	t[83] = serve(h.shareState.InitializeShareGroupState, 0, 0, blocks)
	t[84] = serve(h.shareState.ReadShareGroupState, 0, 0, blocks)
	t[85] = serve(h.shareState.WriteShareGroupState, 0, 1, 0)
	t[86] = serve(h.shareState.DeleteShareGroupState, 0, 0, blocks)
	t[87] = serve(h.shareState.ReadShareGroupStateSummary, 0, 1, blocks)
	return t
}

// addClusterAPIs adds the APIs that the nodes of a cluster send to their active controller. A
// single node does not serve them. Without a controller listener, a node takes relayed requests on
// its inter-broker listener.
func (h *handlers) addClusterAPIs(t apiTable, hasController bool) {
	const flags = blocks | betweenNodes
	t[56] = serve(h.voter.AlterPartition, 2, 3, flags)
	t[58] = serve(h.voter.Envelope, 0, 0, flags)
	t[62] = serve(h.voter.BrokerRegistration, 0, 4, flags)
	t[63] = serve(h.voter.BrokerHeartbeat, 0, 1, flags)
	t[67] = serve(h.voter.AllocateProducerIDs, 0, 0, flags)
	t[73] = serve(h.voter.AssignReplicasToDirs, 0, 0, flags)
	if !hasController {
		t[58] = serve(h.voter.RelayedEnvelope, 0, 0, blocks|unlisted)
	}
}
