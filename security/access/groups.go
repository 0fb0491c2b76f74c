package access

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// findCoordinator requires DESCRIBE on each group or transactional ID. Share keys require
// CLUSTER_ACTION on the cluster.
func findCoordinator(c check, req *kmsg.FindCoordinatorRequest) network.Pending {
	const (
		groupKey       = 0
		transactionKey = 1
		shareKey       = 2
	)
	judge := func(key string) *refusal {
		switch kind := req.CoordinatorType; {
		case kind == groupKey:
			return c.require(opDescribe, group(key))
		case kind == transactionKey:
			return c.require(opDescribe, transactionalID(key))
		case kind == shareKey && req.Version >= 6:
			return c.require(opClusterAction, Cluster)
		}
		return nil // the handler rejects the type
	}
	if req.Version < 4 {
		if why := judge(req.CoordinatorKey); why != nil {
			return c.reject(&kmsg.FindCoordinatorResponse{
				ErrorCode: why.code, ErrorMessage: why.message, NodeID: -1, Port: -1,
			})
		}
	}
	removed := split(&req.CoordinatorKeys, judge)
	return amend(c, func(resp *kmsg.FindCoordinatorResponse) {
		for _, r := range removed {
			message := new("")
			if r.why == clusterDenied {
				message = r.why.message
			}
			resp.Coordinators = append(resp.Coordinators, kmsg.FindCoordinatorResponseCoordinator{
				Key: r.entry, ErrorCode: r.why.code, ErrorMessage: message, NodeID: -1, Port: -1,
			})
		}
	})
}

// asMember requires READ on a group, and otherwise responds with denial.
func (c check) asMember(name string, denial kmsg.Response) network.Pending {
	if c.require(opRead, group(name)) != nil {
		return c.reject(denial)
	}
	return c.pass()
}

func joinGroup(c check, req *kmsg.JoinGroupRequest) network.Pending {
	denial := &kmsg.JoinGroupResponse{ErrorCode: groupDenied.code, Generation: -1}
	return c.asMember(req.Group, denial)
}

func heartbeat(c check, req *kmsg.HeartbeatRequest) network.Pending {
	return c.asMember(req.Group, &kmsg.HeartbeatResponse{ErrorCode: groupDenied.code})
}

func leaveGroup(c check, req *kmsg.LeaveGroupRequest) network.Pending {
	return c.asMember(req.Group, &kmsg.LeaveGroupResponse{ErrorCode: groupDenied.code})
}

func syncGroup(c check, req *kmsg.SyncGroupRequest) network.Pending {
	return c.asMember(req.Group, &kmsg.SyncGroupResponse{ErrorCode: groupDenied.code})
}

// describeGroups requires DESCRIBE on each group.
func describeGroups(c check, req *kmsg.DescribeGroupsRequest) network.Pending {
	removed := split(&req.Groups, c.requireDescribeGroup)
	denied := results(removed, func(name string, why *refusal) kmsg.DescribeGroupsResponseGroup {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		out.ErrorCode = why.code
		return out
	})
	return amend(c, func(resp *kmsg.DescribeGroupsResponse) {
		for i, g := range resp.Groups {
			c.restrict(&resp.Groups[i].AuthorizedOperations, group(g.Group))
		}
		resp.Groups = append(denied, resp.Groups...)
	})
}

func (c check) requireDescribeGroup(name string) *refusal {
	return c.require(opDescribe, group(name))
}

// listGroups shows a group to clients with DESCRIBE on the cluster or on the group.
func listGroups(c check) network.Pending {
	if c.holds(opDescribe, Cluster) {
		return c.pass()
	}
	return amend(c, func(resp *kmsg.ListGroupsResponse) {
		resp.Groups = filter(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return c.allows(opDescribe, group(g.Group))
		})
	})
}

// deleteGroups requires DELETE on each group.
func deleteGroups(c check, req *kmsg.DeleteGroupsRequest) network.Pending {
	removed := split(&req.Groups, func(name string) *refusal {
		return c.require(opDelete, group(name))
	})
	return amend(c, func(resp *kmsg.DeleteGroupsResponse) {
		for _, r := range merge(removed, func(r refused[string]) string { return r.entry }, nil) {
			resp.Groups = append(resp.Groups,
				kmsg.DeleteGroupsResponseGroup{Group: r.entry, ErrorCode: r.why.code})
		}
	})
}
