package adminapi

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
)

// AlterConfigs (33), versions 0 to 2.
//
// Behavior
//   - Replaces all dynamic configs of a topic, this broker, the cluster defaults (broker ""), a
//     group or a client metrics subscription. Each resource succeeds or fails separately.
//   - The response waits until the configs are in effect on this node.
//
// Where we differ: each entry of a duplicate resource gets INVALID_REQUEST, as in
// IncrementalAlterConfigs. Kafka never responds.

func (h *Handler) AlterConfigs(r *network.Request, req *kmsg.AlterConfigsRequest) network.Pending {
	changed := func(*kmsg.AlterConfigsResponse) bool { return !req.ValidateOnly }
	req = new(*req)
	name := func(rr kmsg.AlterConfigsRequestResource) string { return rr.ResourceName }
	merge := checkHere(h, r, req, &req.Resources, name, func(
		in kmsg.AlterConfigsRequestResource, err error,
	) kmsg.AlterConfigsResponseResource {
		return kmsg.AlterConfigsResponseResource{
			ResourceType: in.ResourceType, ResourceName: in.ResourceName,
			ErrorCode: handler.ErrorCode(err), ErrorMessage: handler.ErrorMessage(err),
		}
	})
	op := h.Controller.AlterConfigs
	resp := changeMetadata(h.Controller, r, h.RequestTimeout(), op, req, changed)
	resp.Resources = merge(resp.Resources)
	return network.Respond(resp)
}

// checkHere removes the resources from req that this node rejects for its own settings. It
// returns a function that puts their results back among the controller's. As in Kafka, the
// controller listener of a cluster takes the settings of any node.
func checkHere[In, Out any](
	h *Handler, r *network.Request, req kmsg.Request, resources *[]In,
	name func(In) string, reject func(In, error) Out,
) func([]Out) []Out {
	if r.Session.IsForwarded() {
		return func(results []Out) []Out { return results }
	}
	all := *resources
	errs := h.Controller.CheckBrokerConfigs(req)
	*resources = nil
	for i := range errs {
		id, err := strconv.Atoi(name(all[i]))
		if r.Session.Listener.Controller && err == nil && id != int(h.NodeID) {
			errs[i] = nil
		}
		if errs[i] == nil {
			*resources = append(*resources, all[i])
		}
	}
	return func(results []Out) (merged []Out) {
		for i, err := range errs {
			if err != nil {
				merged = append(merged, reject(all[i], err))
			} else {
				merged = append(merged, results[0])
				results = results[1:]
			}
		}
		return merged
	}
}
