package adminapi

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// ListConfigResources (74), versions 0 and 1.
//
// Behavior
//   - Lists all topics, brokers and broker loggers, and the groups and client metrics subscriptions
//     that have configs.
//   - An empty type list selects all types, and duplicates are ignored. An unknown type fails the
//     request with UNSUPPORTED_VERSION.
//   - Types are in Kafka's order, and names are sorted.
//
// Version notes: v0 was ListClientMetricsResources and lists only those (KIP-1142).

// listedResourceTypes holds the resource types in response order.
var listedResourceTypes = []kmsg.ConfigResourceType{
	kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics,
	kmsg.ConfigResourceTypeBrokerLogger,
	kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeTopic,
}

func (h *Handler) ListConfigResources(
	_ *network.Request, req *kmsg.ListConfigResourcesRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	requested := req.ResourceTypes
	if req.Version == 0 {
		requested = []int8{int8(kmsg.ConfigResourceTypeClientMetrics)}
	}
	for _, kind := range requested {
		if !slices.Contains(listedResourceTypes, kmsg.ConfigResourceType(kind)) {
			resp.ErrorCode = kerr.UnsupportedVersion.Code
			return network.Respond(resp)
		}
	}
	for _, kind := range listedResourceTypes {
		if len(requested) > 0 && !slices.Contains(requested, int8(kind)) {
			continue
		}
		for _, name := range h.configResources(kind) {
			result := kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)}
			resp.ConfigResources = append(resp.ConfigResources, result)
		}
	}
	return network.Respond(resp)
}

func (h *Handler) configResources(kind kmsg.ConfigResourceType) (names []string) {
	im := h.Image()
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		for t := range im.Topics() {
			names = append(names, t.Name)
		}
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
		for _, b := range im.Brokers() {
			names = append(names, strconv.Itoa(int(b.ID)))
		}
	default:
		names = slices.Collect(im.ConfigNames(kind))
	}
	return names
}
