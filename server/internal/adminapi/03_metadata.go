package adminapi

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// Metadata (3), versions 0 to 13.
//
// Behavior
//   - Lists the live brokers that have the request's listener, and the requested topics. A null
//     list (in v0, an empty one) selects all topics, sorted by name.
//   - Existing topics come first, once each and in request order. The others follow with
//     UNKNOWN_TOPIC_OR_PARTITION, or INVALID_TOPIC_EXCEPTION for an invalid name.
//   - A missing topic is created in the background if auto.create.topics.enable and the client
//     allow it. It gets the broker's defaults, or its coordinator's settings. This response still
//     reports it as unknown.
//   - If the request has any topic ID, names are ignored. Unknown IDs come first, with
//     UNKNOWN_TOPIC_ID.
//   - A partition without a live leader has leader -1 and LEADER_NOT_AVAILABLE.
//   - A suspect node may have an old image. It leaves itself out, so that clients ask another, and
//     closes a connection that keeps asking.
//   - Without an authorizer, all topic and cluster operations are authorized.
//
// Version notes
//   - v0 omits offline replicas and reports REPLICA_NOT_AVAILABLE for their partitions.
//   - v4 lets the client opt out of topic creation.
//   - v6 reports LISTENER_NOT_FOUND for a live leader without the request's listener.
//   - v10 and v11 have topic IDs, but using them fails the request with INVALID_REQUEST.
//   - v12 supports topic IDs. The name of an unknown ID is null.
//   - v13 adds a top-level error code.
//
// Where we differ: a topic with neither name nor ID is INVALID_REQUEST in every version. Kafka
// returns UNKNOWN_SERVER_ERROR from v12.

func (h *Discovery) Metadata(r *network.Request, req *kmsg.MetadataRequest) network.Pending {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	if !validMetadata(req) {
		return network.Respond(rejectMetadata(req, resp))
	}
	names := metadataNames(req)
	m := metadataBuilder{node: h.Node, r: r, req: req, resp: resp, im: h.Image()}
	if allTopics(req) || len(req.Topics) > 0 { // tools list the brokers to reach this one
		var disconnect bool
		m.omitSelf, disconnect = h.Refers(r)
		if disconnect {
			return network.Disconnect()
		}
	}
	if missing := h.creatable(r, m.im, req, names); len(missing) > 0 {
		h.Creator.autoCreate(r, missing)
	}
	m.addBrokers()
	switch {
	case metadataByID(req):
		m.addTopicsByID()
	case allTopics(req):
		for t := range m.im.Topics() {
			if !h.Guard.Hides(r, t.Name) { // the guard would remove it anyway
				m.addTopic(t)
			}
		}
	default:
		m.addTopicsByName(names)
	}
	return network.Respond(resp)
}

// allTopics reports whether req selects every topic.
func allTopics(req *kmsg.MetadataRequest) bool {
	return req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
}

func metadataByID(req *kmsg.MetadataRequest) bool {
	return slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		return t.TopicID != [16]byte{}
	})
}

func validMetadata(req *kmsg.MetadataRequest) bool {
	if req.Version < 12 && metadataByID(req) {
		return false
	}
	return !slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		return t.Topic == nil && t.TopicID == [16]byte{}
	})
}

// rejectMetadata fails every topic with INVALID_REQUEST and lists no brokers.
func rejectMetadata(req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) kmsg.Response {
	resp.ControllerID = -1
	resp.ErrorCode = kerr.InvalidRequest.Code
	for _, t := range req.Topics {
		result := kmsg.NewMetadataResponseTopic()
		result.Topic = cmp.Or(t.Topic, new(""))
		result.TopicID = t.TopicID
		result.ErrorCode = kerr.InvalidRequest.Code
		resp.Topics = append(resp.Topics, result)
	}
	return resp
}

// metadataNames returns the distinct topic names of req in order.
func metadataNames(req *kmsg.MetadataRequest) []string {
	if metadataByID(req) {
		return nil
	}
	names := make([]string, len(req.Topics))
	for i, t := range req.Topics {
		names[i] = *t.Topic
	}
	names, _ = handler.Distinct(names)
	return names
}

// creatable returns the names to create automatically.
func (h *Discovery) creatable(
	r *network.Request, im *cluster.Image, req *kmsg.MetadataRequest, names []string,
) []string {
	if req.Version >= 4 && !req.AllowAutoTopicCreation || im.Mirroring() ||
		!h.Config().Bool("auto.create.topics.enable") {
		return nil
	}
	var missing []string
	for _, name := range names {
		if im.Topic(name) == nil && protocol.CheckTopicName(name) == nil &&
			h.Guard.AdmitAutoCreation(r, name) {
			missing = append(missing, name)
		}
	}
	return missing
}

// A metadataBuilder fills one response from one image.
type metadataBuilder struct {
	node *handler.Node
	r    *network.Request
	req  *kmsg.MetadataRequest
	resp *kmsg.MetadataResponse
	im   *cluster.Image

	omitSelf bool
	// reachable holds the brokers that the client can connect to.
	reachable map[int32]bool
}

func (m *metadataBuilder) addBrokers() {
	m.resp.ControllerID = -1
	m.resp.ClusterID = &m.im.ClusterID
	m.reachable = make(map[int32]bool)
	for _, b := range m.im.Brokers() {
		if b.Fenced || m.omitSelf && b.ID == m.node.NodeID {
			continue
		}
		host, port := m.node.Endpoint(m.r, b)
		if host == "" {
			continue
		}
		m.reachable[b.ID] = true
		result := kmsg.MetadataResponseBroker{NodeID: b.ID, Host: host, Port: port, Rack: b.Rack}
		m.resp.Brokers = append(m.resp.Brokers, result)
	}
	if m.reachable[m.im.ControllerID] {
		m.resp.ControllerID = m.im.ControllerID
	} else if len(m.resp.Brokers) > 0 {
		m.resp.ControllerID = m.resp.Brokers[0].NodeID // any broker forwards admin requests
	}
	if m.req.IncludeClusterAuthorizedOperations {
		m.resp.AuthorizedOperations = clusterOperations
	}
}

func (m *metadataBuilder) addTopicsByName(names []string) {
	for _, name := range names {
		if t := m.im.Topic(name); t != nil {
			m.addTopic(t)
		}
	}
	for _, name := range names {
		if m.im.Topic(name) != nil {
			continue
		}
		result := m.newTopic(name)
		result.ErrorCode = kerr.UnknownTopicOrPartition.Code
		if protocol.CheckTopicName(name) != nil {
			result.ErrorCode = kerr.InvalidTopicException.Code
		}
		m.resp.Topics = append(m.resp.Topics, result)
	}
}

func (m *metadataBuilder) addTopicsByID() {
	seen := make(map[[16]byte]bool, len(m.req.Topics))
	var known []*cluster.Topic
	for _, t := range m.req.Topics {
		if seen[t.TopicID] || t.TopicID == [16]byte{} {
			continue
		}
		seen[t.TopicID] = true
		if topic := m.im.TopicByID(t.TopicID); topic != nil {
			known = append(known, topic)
			continue
		}
		result := kmsg.NewMetadataResponseTopic()
		result.TopicID = t.TopicID
		result.ErrorCode = kerr.UnknownTopicID.Code
		m.resp.Topics = append(m.resp.Topics, result)
	}
	for _, t := range known {
		m.addTopic(t)
	}
}

// newTopic returns the fields that existing and unknown topics have in common.
func (m *metadataBuilder) newTopic(name string) kmsg.MetadataResponseTopic {
	result := kmsg.NewMetadataResponseTopic()
	result.Topic = &name
	result.IsInternal = cluster.IsInternal(name)
	if m.req.IncludeTopicAuthorizedOperations {
		result.AuthorizedOperations = topicOperations
	}
	return result
}

func (m *metadataBuilder) addTopic(t *cluster.Topic) {
	result := m.newTopic(t.Name)
	result.TopicID = t.ID
	result.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i := range t.Partitions {
		result.Partitions[i] = m.partition(int32(i), &t.Partitions[i])
	}
	m.resp.Topics = append(m.resp.Topics, result)
}

func (m *metadataBuilder) partition(
	index int32, p *cluster.Partition,
) kmsg.MetadataResponseTopicPartition {
	result := kmsg.NewMetadataResponseTopicPartition()
	result.Partition = index
	result.Leader = p.Leader
	result.LeaderEpoch = p.LeaderEpoch
	result.Replicas = p.Replicas
	result.ISR = p.ISR
	for _, id := range p.Replicas {
		if !m.reachable[id] || m.im.Offline(p, id) {
			result.OfflineReplicas = append(result.OfflineReplicas, id)
		}
	}
	if m.req.Version == 0 && len(result.OfflineReplicas) > 0 {
		offline := func(id int32) bool { return !m.reachable[id] }
		result.Replicas = slices.DeleteFunc(slices.Clone(p.Replicas), offline)
		result.ISR = slices.DeleteFunc(slices.Clone(p.ISR), offline)
		result.ErrorCode = kerr.ReplicaNotAvailable.Code
	}
	if !m.reachable[p.Leader] {
		result.Leader = -1
		result.ErrorCode = kerr.LeaderNotAvailable.Code
		if b := m.im.Broker(p.Leader); b != nil && !b.Fenced && m.req.Version >= 6 &&
			b.ID != m.node.NodeID {
			result.ErrorCode = kerr.ListenerNotFound.Code
		}
	}
	return result
}
