package adminapi

import (
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// GetTelemetrySubscriptions (71), version 0.
//
// Behavior
//   - Returns the metrics to push, the interval and the subscription ID (KIP-714). It assigns an
//     instance ID if the client has none.
//   - The metrics are the union of all matching client metrics resources, and "*" replaces all
//     other names. The shortest interval applies, by default 5 minutes.
//   - A request within the interval gets THROTTLING_QUOTA_EXCEEDED, unless the subscriptions
//     changed or the last push was rejected for its subscription ID or codec.
//
// Where we differ: ApiVersions lists this API while a client metrics resource requests metrics.
// Kafka lists it if a receiver plugin is configured.

func (h *Telemetry) GetTelemetrySubscriptions(
	r *network.Request, req *kmsg.GetTelemetrySubscriptionsRequest,
) network.Pending {
	id := protocol.UUID(req.ClientInstanceID)
	if id.IsZero() {
		id = protocol.NewUUID()
	}
	properties := func() map[string]string { return clientProperties(r) }
	resp, err := h.Receiver.Subscribe(h.Image(), id, properties, time.Now())
	if err != nil {
		resp = &kmsg.GetTelemetrySubscriptionsResponse{ErrorCode: handler.ErrorCode(err)}
	}
	return network.Respond(resp)
}

// clientProperties returns the properties of r's sender that subscriptions can match.
func clientProperties(r *network.Request) map[string]string {
	p := map[string]string{
		config.ClientSoftwareName: "unknown", config.ClientSoftwareVersion: "unknown",
	}
	if r.Header.HasClientID {
		p[config.ClientID] = r.Header.ClientID
	}
	if r.Session.RemoteAddr == nil {
		return p
	}
	if s := r.Session; s.SoftwareName != "" {
		p[config.ClientSoftwareName] = s.SoftwareName
		p[config.ClientSoftwareVersion] = s.SoftwareVersion
	}
	host, port := network.SplitAddr(r.Session.RemoteAddr)
	p[config.ClientSourceAddress] = host
	p[config.ClientSourcePort] = strconv.Itoa(int(port))
	return p
}
