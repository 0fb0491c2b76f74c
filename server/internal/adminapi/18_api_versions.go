package adminapi

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/telemetry"
)

// ApiVersions (18), versions 0 to 5.
//
// Behavior
//   - Lists the API table and the cluster's features. The telemetry APIs are listed only while a
//     client metrics resource requests metrics.
//   - Unlike in other APIs, an unsupported version keeps the connection open. The response is a v0
//     UNSUPPORTED_VERSION that lists only ApiVersions.
//
// Version notes
//   - v3 is flexible, except for the response header. It adds features (KIP-584) and the client's
//     software name and version (KIP-511). A malformed name or version is INVALID_REQUEST.
//   - v4 also lists features with minimum level 0, which break v3 clients (KAFKA-17011).
//   - v5 adds the expected cluster and node. A mismatch is REBOOTSTRAP_REQUIRED (KIP-1242).
//     A voter whose image is still empty compares only the node. Unlike in Kafka, a mirror also
//     accepts the id of its source.

// A Versions serves ApiVersions.
type Versions struct {
	*handler.Node
	Advertised func(l *network.Listener, withTelemetry bool) []kmsg.ApiVersionsResponseApiKey
}

func (h *Versions) ApiVersions(r *network.Request, req *kmsg.ApiVersionsRequest) network.Pending {
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	im := h.Image()
	validSoftware := validSoftwareLabel(req.ClientSoftwareName) &&
		validSoftwareLabel(req.ClientSoftwareVersion)
	switch {
	case req.Version >= 3 && !validSoftware,
		req.Version >= 5 && (req.ClusterID == nil) != (req.NodeID == -1):
		resp.ErrorCode = kerr.InvalidRequest.Code
		return network.Respond(resp)
	case req.Version >= 5 && req.ClusterID != nil &&
		(im.ClusterID != "" && *req.ClusterID != im.ClusterID || req.NodeID != h.NodeID) &&
		!h.standsIn(im, req):
		resp.ErrorCode = kerr.RebootstrapRequired.Code
		return network.Respond(resp)
	}
	if req.Version >= 3 {
		r.Session.SoftwareName = req.ClientSoftwareName
		r.Session.SoftwareVersion = req.ClientSoftwareVersion
	}
	resp.ApiKeys = h.Advertised(r.Session.Listener, telemetry.Enabled(im))
	if req.Version < 3 {
		return network.Respond(resp)
	}
	implicit := []cluster.Feature{
		{Name: cluster.ELRVersion, Max: 1}, {Name: cluster.KRaftVersion, Max: 1},
	}
	for _, f := range append(implicit, cluster.Features()...) {
		if f.Min > 0 || req.Version >= 4 {
			resp.SupportedFeatures = append(resp.SupportedFeatures,
				kmsg.ApiVersionsResponseSupportedFeature{
					Name: f.Name, MinVersion: f.Min, MaxVersion: f.Max,
				})
		}
	}
	resp.FinalizedFeaturesEpoch = im.Index
	features := map[string]int16{cluster.ELRVersion: 1}
	maps.Copy(features, im.Features())
	for _, name := range slices.Sorted(maps.Keys(features)) {
		f := kmsg.NewApiVersionsResponseFinalizedFeature()
		f.Name = name
		f.MinVersionLevel = features[name]
		f.MaxVersionLevel = features[name]
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, f)
	}
	return network.Respond(resp)
}

// validSoftwareLabel reports whether s is a valid software name or version: ASCII letters and
// digits, with dots and dashes allowed inside.
func validSoftwareLabel(s string) bool {
	for i := range len(s) {
		c := s[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case (c == '.' || c == '-') && i > 0 && i < len(s)-1:
		default:
			return false
		}
	}
	return s != ""
}

// standsIn reports whether a client of a mirror's source may take this node for the one it expects.
// A Java 4.4 client crashes if two connections tell it at once to rebootstrap, as after a cutover.
// The source's own nodes must notice the difference.
func (h *Versions) standsIn(im *cluster.Image, req *kmsg.ApiVersionsRequest) bool {
	source := im.Mirror().SourceID
	return source != "" && *req.ClusterID == source && req.ClientSoftwareName != "oncelog" &&
		(req.NodeID == h.NodeID || im.Broker(req.NodeID) == nil)
}
