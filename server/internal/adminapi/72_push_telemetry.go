package adminapi

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// PushTelemetry (72), version 0.
//
// Behavior
//   - Exports a client's subscribed metrics (KIP-714) until the client has been silent for three
//     intervals. See package telemetry.
//   - A reserved instance ID is INVALID_REQUEST, as is the first push after a terminating one.
//   - An early push is THROTTLING_QUOTA_EXCEEDED, unless it is terminating or the first after
//     GetTelemetrySubscriptions.
//   - The other errors are UNKNOWN_SUBSCRIPTION_ID, UNSUPPORTED_COMPRESSION_TYPE,
//     TELEMETRY_TOO_LARGE above telemetry.max.bytes, and INVALID_RECORD if decompression fails.
//   - A payload that is not an OpenTelemetry message is accepted and dropped.
//
// Where we differ: the metrics appear on the broker's metrics page. Kafka passes them to a plugin,
// or drops them if there is none.

func (h *Telemetry) PushTelemetry(
	r *network.Request, req *kmsg.PushTelemetryRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.PushTelemetryResponse)
	if reservedID(req.ClientInstanceID) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return network.Respond(resp)
	}
	properties := func() map[string]string { return clientProperties(r) }
	resp.ErrorCode = handler.ErrorCode(h.Receiver.Push(h.Image(), req, properties, time.Now()))
	return network.Respond(resp)
}

// reservedID reports whether id is one of the 100 UUIDs that Kafka reserves.
func reservedID(id protocol.UUID) bool {
	last := id[15]
	id[15] = 0
	return id.IsZero() && last < 100
}
