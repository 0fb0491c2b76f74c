package access

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// describeCluster requires no right, except ALTER on the cluster on a controller listener.
func describeCluster(c check) network.Pending {
	if c.r.Session.Listener.Controller && c.require(opAlter, Cluster) != nil {
		resp := kmsg.NewPtrDescribeClusterResponse()
		resp.ErrorCode = clusterDenied.code
		resp.ErrorMessage = clusterDenied.message
		return c.reject(resp)
	}
	return amend(c, func(resp *kmsg.DescribeClusterResponse) {
		c.restrict(&resp.ClusterAuthorizedOperations, Cluster)
	})
}

// The functions below build the responses for onCluster, with errors in the same places as Kafka's.

// denyTopLevel serves the APIs whose denial is only a top-level error code.
func denyTopLevel(req kmsg.Request, why *refusal) kmsg.Response {
	resp := req.ResponseKind()
	reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(why.code))
	return resp
}

func denyDescribeACLs(_ kmsg.Request, why *refusal) kmsg.Response {
	return &kmsg.DescribeACLsResponse{ErrorCode: why.code, ErrorMessage: why.message}
}

func denyCreateACLs(req *kmsg.CreateACLsRequest, why *refusal) kmsg.Response {
	one := []kmsg.CreateACLsResponseResult{{ErrorCode: why.code, ErrorMessage: why.message}}
	return &kmsg.CreateACLsResponse{Results: slices.Repeat(one, len(req.Creations))}
}

func denyDeleteACLs(req *kmsg.DeleteACLsRequest, why *refusal) kmsg.Response {
	one := []kmsg.DeleteACLsResponseResult{{ErrorCode: why.code, ErrorMessage: why.message}}
	return &kmsg.DeleteACLsResponse{Results: slices.Repeat(one, len(req.Filters))}
}

func denyAlterReplicaLogDirs(req *kmsg.AlterReplicaLogDirsRequest, why *refusal) kmsg.Response {
	type partition = kmsg.AlterReplicaLogDirsResponseTopicPartition
	fail := func(p int32) partition { return partition{Partition: p, ErrorCode: why.code} }
	resp := new(kmsg.AlterReplicaLogDirsResponse)
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			resp.Topics = append(resp.Topics, kmsg.AlterReplicaLogDirsResponseTopic{
				Topic: t.Topic, Partitions: each(t.Partitions, fail),
			})
		}
	}
	return resp
}

func denyElectLeaders(req *kmsg.ElectLeadersRequest, why *refusal) kmsg.Response {
	type partition = kmsg.ElectLeadersResponseTopicPartition
	fail := func(p int32) partition {
		return partition{Partition: p, ErrorCode: why.code, ErrorMessage: why.message}
	}
	resp := &kmsg.ElectLeadersResponse{ErrorCode: why.code}
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics,
			kmsg.ElectLeadersResponseTopic{Topic: t.Topic, Partitions: each(t.Partitions, fail)})
	}
	return resp
}

func denyAlterReassignments(
	req *kmsg.AlterPartitionAssignmentsRequest, why *refusal,
) kmsg.Response {
	type partition = kmsg.AlterPartitionAssignmentsResponseTopicPartition
	fail := func(p kmsg.AlterPartitionAssignmentsRequestTopicPartition) partition {
		return partition{Partition: p.Partition, ErrorCode: why.code, ErrorMessage: why.message}
	}
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.ErrorCode = why.code
	resp.ErrorMessage = why.message
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, kmsg.AlterPartitionAssignmentsResponseTopic{
			Topic: t.Topic, Partitions: each(t.Partitions, fail),
		})
	}
	return resp
}

func denyListReassignments(
	req *kmsg.ListPartitionReassignmentsRequest, why *refusal,
) kmsg.Response {
	type partition = kmsg.ListPartitionReassignmentsResponseTopicPartition
	echo := func(p int32) partition { return partition{Partition: p} }
	resp := &kmsg.ListPartitionReassignmentsResponse{ErrorCode: why.code, ErrorMessage: why.message}
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, kmsg.ListPartitionReassignmentsResponseTopic{
			Topic: t.Topic, Partitions: each(t.Partitions, echo),
		})
	}
	return resp
}

func denyAlterQuotas(req *kmsg.AlterClientQuotasRequest, why *refusal) kmsg.Response {
	resp := new(kmsg.AlterClientQuotasResponse)
	for _, e := range req.Entries {
		resp.Entries = append(resp.Entries, kmsg.AlterClientQuotasResponseEntry{
			ErrorCode: why.code, ErrorMessage: why.message, Entity: each(e.Entity, echoEntity),
		})
	}
	return resp
}

type quotaEntity = kmsg.AlterClientQuotasResponseEntryEntity

func echoEntity(e kmsg.AlterClientQuotasRequestEntryEntity) quotaEntity { return quotaEntity(e) }

func denyDescribeSCRAM(req *kmsg.DescribeUserSCRAMCredentialsRequest, why *refusal) kmsg.Response {
	one := []kmsg.DescribeUserSCRAMCredentialsResponseResult{{ErrorCode: why.code}}
	return &kmsg.DescribeUserSCRAMCredentialsResponse{
		ErrorCode: why.code, Results: slices.Repeat(one, len(req.Users)),
	}
}

func denyAlterSCRAM(req *kmsg.AlterUserSCRAMCredentialsRequest, why *refusal) kmsg.Response {
	var users []string
	for _, d := range req.Deletions {
		users = append(users, d.Name)
	}
	for _, u := range req.Upsertions {
		users = append(users, u.Name)
	}
	slices.Sort(users)
	resp := new(kmsg.AlterUserSCRAMCredentialsResponse)
	for _, user := range slices.Compact(users) {
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{
			User: user, ErrorCode: why.code, ErrorMessage: why.message,
		})
	}
	return resp
}

func denyDescribeQuorum(_ kmsg.Request, why *refusal) kmsg.Response {
	return &kmsg.DescribeQuorumResponse{ErrorCode: why.code, ErrorMessage: why.message}
}

func denyUpdateFeatures(_ kmsg.Request, why *refusal) kmsg.Response {
	return &kmsg.UpdateFeaturesResponse{ErrorCode: why.code, ErrorMessage: why.message}
}

// denyWithMessage is like denyTopLevel, but also sets the message.
func denyWithMessage(req kmsg.Request, why *refusal) kmsg.Response {
	resp := denyTopLevel(req, why)
	reflect.ValueOf(resp).Elem().FieldByName("ErrorMessage").Set(reflect.ValueOf(why.message))
	return resp
}
