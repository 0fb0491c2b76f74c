package adminapi

import (
	"context"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// FindCoordinator (10), versions 0 to 6.
//
// Behavior
//   - A group ID hashes to a partition of __consumer_offsets, a transactional ID to one of
//     __transaction_state, and a share key to one of __share_group_state. That partition's leader,
//     if any, is the coordinator. Every string is a valid ID, including "".
//   - The first request that needs a topic creates it. A mirror has no coordinators.
//   - An error has node -1, host "" and port -1.
//
// Version notes: v1 adds the key type and the error message, which is NONE on success. v3 is
// flexible. v4 takes multiple keys; their message is "" unless the type is unknown. v6 adds share
// keys (type 2, group:topicID:partition), which are INVALID_REQUEST in earlier versions.
//
// Where we differ: the response briefly waits until the topic exists and the coordinator is loaded.
// Kafka returns COORDINATOR_NOT_AVAILABLE during creation, and success before loading ends.

// findCoordinatorTimeout bounds the wait for topic creation and coordinator loading.
const findCoordinatorTimeout = 3 * time.Second

// Coordinator key types.
const (
	groupKey = iota
	transactionKey
	shareKey
)

func (h *Discovery) FindCoordinator(
	r *network.Request, req *kmsg.FindCoordinatorRequest,
) network.Pending {
	if _, disconnect := h.Refers(r); disconnect {
		return network.Disconnect()
	}
	keys := req.CoordinatorKeys
	if req.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	malformed := req.CoordinatorType == shareKey &&
		(req.Version < 6 || !slices.ContainsFunc(keys, validShareKey))
	if malformed || h.Mirroring() || h.coordinatorsReady(req.CoordinatorType, keys) {
		return network.Respond(h.findCoordinators(r, req, keys))
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		h.prepareCoordinators(ctx, req.CoordinatorType, keys)
		return h.findCoordinators(r, req, keys)
	})
}

// coordinatorTopic returns the internal topic for a key type, or "" if the type is not supported.
func coordinatorTopic(keyType int8) string {
	switch keyType {
	case groupKey:
		return cluster.ConsumerOffsets
	case transactionKey:
		return cluster.TransactionState
	case shareKey:
		return cluster.ShareGroupState
	}
	return ""
}

// coordinatorsReady reports whether the topic exists and the keys' local coordinators are loaded.
func (h *Discovery) coordinatorsReady(keyType int8, keys []string) bool {
	topic := coordinatorTopic(keyType)
	if topic == "" || len(keys) == 0 {
		return true
	}
	t := h.Image().Topic(topic)
	if t == nil {
		return false
	}
	for _, key := range keys {
		p := protocol.CoordinatorPartition(key, int32(len(t.Partitions)))
		if t.Partitions[p].Leader == h.NodeID && !h.Coordinators.Loaded(topic, p) {
			return false
		}
	}
	return true
}

// prepareCoordinators creates the topic if necessary and waits for the local coordinators to load.
func (h *Discovery) prepareCoordinators(ctx context.Context, keyType int8, keys []string) {
	ctx, cancel := context.WithTimeout(ctx, findCoordinatorTimeout)
	defer cancel()
	topic := coordinatorTopic(keyType)
	t, err := h.Creator.EnsureInternalTopic(ctx, topic)
	if err != nil {
		return // the client gets COORDINATOR_NOT_AVAILABLE and retries
	}
	for _, key := range keys {
		p := protocol.CoordinatorPartition(key, int32(len(t.Partitions)))
		if t.Partitions[p].Leader == h.NodeID && h.Coordinators.AwaitLoaded(ctx, topic, p) != nil {
			return
		}
	}
}

func (h *Discovery) findCoordinators(
	r *network.Request, req *kmsg.FindCoordinatorRequest, keys []string,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	for _, key := range keys {
		result := h.findCoordinator(r, req, key)
		if req.Version >= 4 {
			resp.Coordinators = append(resp.Coordinators, result)
			continue
		}
		resp.NodeID = result.NodeID
		resp.Host = result.Host
		resp.Port = result.Port
		resp.ErrorCode = result.ErrorCode
		resp.ErrorMessage = new(coordinatorMessage(result.ErrorCode))
	}
	return resp
}

func (h *Discovery) findCoordinator(
	r *network.Request, req *kmsg.FindCoordinatorRequest, key string,
) kmsg.FindCoordinatorResponseCoordinator {
	result := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
	result.ErrorMessage = new("")
	fail := func(err *kerr.Error) kmsg.FindCoordinatorResponseCoordinator {
		result.ErrorCode = err.Code
		return result
	}
	switch req.CoordinatorType {
	case groupKey, transactionKey:
	case shareKey:
		if req.Version < 6 || !validShareKey(key) {
			return fail(kerr.InvalidRequest)
		}
	default:
		result.ErrorMessage = new(coordinatorMessage(kerr.InvalidRequest.Code))
		return fail(kerr.InvalidRequest)
	}
	im := h.Image()
	t := im.Topic(coordinatorTopic(req.CoordinatorType))
	if t == nil || im.Mirroring() {
		return fail(kerr.CoordinatorNotAvailable)
	}
	index := protocol.CoordinatorPartition(key, int32(len(t.Partitions)))
	b := im.Broker(t.Partitions[index].Leader)
	if b == nil || b.Fenced || b.ID == h.NodeID && h.Withdrawn(t.Name, index) {
		return fail(kerr.CoordinatorNotAvailable)
	}
	host, port := h.Endpoint(r, b)
	if host == "" {
		return fail(kerr.CoordinatorNotAvailable)
	}
	result.NodeID = b.ID
	result.Host = host
	result.Port = port
	return result
}

// coordinatorMessage returns Kafka's error message for versions before v4.
func coordinatorMessage(code int16) string {
	switch code {
	case 0:
		return "NONE"
	case kerr.CoordinatorNotAvailable.Code:
		return "The coordinator is not available."
	}
	return handler.MalformedRequest
}

// validShareKey reports whether key has the form group:topicID:partition.
func validShareKey(key string) bool {
	parts := strings.Split(key, ":")
	if len(parts) < 3 || len(parts) == 3 && parts[0] == "" {
		return false
	}
	parts = parts[len(parts)-3:] // the group may contain colons
	if id, err := base64.RawURLEncoding.DecodeString(parts[1]); err != nil || len(id) != 16 {
		return false
	}
	_, err := strconv.ParseInt(parts[2], 10, 32)
	return err == nil
}
