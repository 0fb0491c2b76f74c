package access

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/security"
)

var duplicateResource = refuse(kerr.InvalidRequest, "Each resource must appear at most once.")

// A configOwner is a resource that has configs.
type configOwner struct {
	kind kmsg.ConfigResourceType
	name string
}

// resource returns the resource whose ACLs protect the configs.
func (o configOwner) resource() security.Resource {
	switch o.kind {
	case kmsg.ConfigResourceTypeTopic:
		return topic(o.name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return group(o.name)
	}
	return Cluster
}

// describeConfigs requires DESCRIBE_CONFIGS on each topic or group, and otherwise on the cluster.
func describeConfigs(c check, req *kmsg.DescribeConfigsRequest) network.Pending {
	removed := split(&req.Resources, func(r kmsg.DescribeConfigsRequestResource) *refusal {
		return c.require(opDescribeConfigs, configOwner{r.ResourceType, r.ResourceName}.resource())
	})
	return amend(c, func(resp *kmsg.DescribeConfigsResponse) {
		for _, r := range removed {
			resp.Resources = append(resp.Resources, kmsg.DescribeConfigsResponseResource{
				ResourceType: r.entry.ResourceType, ResourceName: r.entry.ResourceName,
				ErrorCode: r.why.code, ErrorMessage: r.why.message,
			})
		}
	})
}

// alterConfigs requires ALTER_CONFIGS on each topic or group, and otherwise on the cluster.
func alterConfigs(c check, req *kmsg.AlterConfigsRequest) network.Pending {
	denied := splitConfigs(c, &req.Resources, func(r kmsg.AlterConfigsRequestResource) configOwner {
		return configOwner{r.ResourceType, r.ResourceName}
	})
	return amend(c, func(resp *kmsg.AlterConfigsResponse) {
		resp.Resources = append(resp.Resources, denied...)
	})
}

// incrementalAlterConfigs requires the same as alterConfigs.
func incrementalAlterConfigs(c check, req *kmsg.IncrementalAlterConfigsRequest) network.Pending {
	type entry = kmsg.IncrementalAlterConfigsRequestResource
	denied := splitConfigs(c, &req.Resources, func(r entry) configOwner {
		return configOwner{r.ResourceType, r.ResourceName}
	})
	return amend(c, func(resp *kmsg.IncrementalAlterConfigsResponse) {
		for _, r := range denied {
			resp.Resources = append(resp.Resources, kmsg.IncrementalAlterConfigsResponseResource(r))
		}
	})
}

// splitConfigs removes the resources that the client may not alter, and returns their results.
func splitConfigs[T any](
	c check, entries *[]T, owner func(T) configOwner,
) []kmsg.AlterConfigsResponseResource {
	counts := make(map[configOwner]int)
	removed := split(entries, func(e T) *refusal {
		counts[owner(e)]++
		return c.requireAlterConfigs(owner(e))
	})
	return results(removed, func(e T, why *refusal) kmsg.AlterConfigsResponseResource {
		o := owner(e)
		if counts[o] > 1 {
			why = duplicateResource
		}
		return kmsg.AlterConfigsResponseResource{
			ResourceType: o.kind, ResourceName: o.name,
			ErrorCode: why.code, ErrorMessage: why.message,
		}
	})
}

// requireAlterConfigs follows two quirks of Kafka: a controller's loggers require CLUSTER_ACTION,
// and a broker denies its own resources without a message.
func (c check) requireAlterConfigs(o configOwner) *refusal {
	loggers := o.kind == kmsg.ConfigResourceTypeBrokerLogger
	controller := c.r.Session.Listener.Controller
	if loggers && controller {
		return c.require(opClusterAction, Cluster)
	}
	why := c.require(opAlterConfigs, o.resource())
	if why != nil && !controller && (loggers || o.kind == kmsg.ConfigResourceTypeBroker) {
		return &refusal{code: why.code}
	}
	return why
}
