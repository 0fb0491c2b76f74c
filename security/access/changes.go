package access

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/security"
)

// These functions write one audit line per change. They name each field that they log, so that a
// new field cannot leak a secret. Those whose handlers wait also accept an empty response.

type topicPartition struct {
	topic string
	index int32
}

func auditCreateTopics(t trail, req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	if req.ValidateOnly {
		return
	}
	t.inert = req.TimeoutMillis <= 0
	code := codes(resp.Topics, func(r kmsg.CreateTopicsResponseTopic) (string, int16) {
		return r.Topic, r.ErrorCode
	})
	for _, e := range req.Topics {
		t.add(code[e.Topic], "topic", e.Topic,
			"partitions", cmp.Or(len(e.ReplicaAssignment), int(e.NumPartitions)))
		owner := configOwner{kmsg.ConfigResourceTypeTopic, e.Topic}
		values := map[string]*string{} // the last value of a key counts
		for _, c := range e.Configs {
			values[c.Name] = c.Value
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			t.addConfig(code[e.Topic], owner, kmsg.IncrementalAlterConfigOpSet, key, values[key])
		}
	}
}

func auditDeleteTopics(t trail, req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	t.inert = req.TimeoutMillis <= 0
	for _, r := range resp.Topics {
		t.add(r.ErrorCode, "topic", orEmpty(r.Topic),
			"topicId", base64.RawURLEncoding.EncodeToString(r.TopicID[:]))
	}
}

func auditCreatePartitions(
	t trail, req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse,
) {
	if req.ValidateOnly {
		return
	}
	t.inert = req.TimeoutMillis <= 0
	code := codes(resp.Topics, func(r kmsg.CreatePartitionsResponseTopic) (string, int16) {
		return r.Topic, r.ErrorCode
	})
	for _, e := range req.Topics {
		t.add(code[e.Topic], "topic", e.Topic, "partitions", e.Count)
	}
}

func auditDeleteRecords(t trail, _ *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			t.add(p.ErrorCode, "topic", r.Topic, "partition", p.Partition, "before", p.LowWatermark)
		}
	}
}

func auditWriteTxnMarkers(
	t trail, req *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse,
) {
	type marker struct {
		producerID int64
		topic      string
		partition  int32
	}
	code := make(map[marker]int16)
	for _, m := range resp.Markers {
		for _, r := range m.Topics {
			for _, p := range r.Partitions {
				code[marker{m.ProducerID, r.Topic, p.Partition}] = p.ErrorCode
			}
		}
	}
	for _, m := range req.Markers {
		for _, e := range m.Topics {
			for _, p := range e.Partitions {
				t.add(code[marker{m.ProducerID, e.Topic, p}], "topic", e.Topic, "partition", p,
					"producerId", m.ProducerID, "commit", m.Committed)
			}
		}
	}
}

func (t trail) addACL(code int16, a kmsg.CreateACLsRequestCreation) {
	t.add(code, "user", a.Principal, "host", a.Host, "permission", a.PermissionType,
		"operation", security.OperationName(a.Operation), "type", a.ResourceType,
		"pattern", a.ResourcePatternType, "name", a.ResourceName)
}

func auditCreateACLs(t trail, req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
	for i, r := range resp.Results {
		t.addACL(r.ErrorCode, req.Creations[i])
	}
}

func auditDeleteACLs(t trail, req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
	for i, r := range resp.Results {
		f := req.Filters[i]
		if r.ErrorCode != 0 {
			t.add(r.ErrorCode, "user", orEmpty(f.Principal),
				"type", f.ResourceType, "name", orEmpty(f.ResourceName))
		}
		for _, a := range r.MatchingACLs {
			t.addACL(a.ErrorCode, kmsg.CreateACLsRequestCreation{
				ResourceType: a.ResourceType, ResourceName: a.ResourceName,
				ResourcePatternType: a.ResourcePatternType, Principal: a.Principal, Host: a.Host,
				Operation: a.Operation, PermissionType: a.PermissionType,
			})
		}
	}
}

func (o configOwner) logKey() string { return strings.ToLower(o.kind.String()) }

func (t trail) addConfig(
	code int16, o configOwner, op kmsg.IncrementalAlterConfigOp, key string, value *string,
) {
	t.add(code, o.logKey(), o.name, "change", op, "key", key, "value", shown(o.kind, key, value))
}

func auditAlterConfigs(t trail, req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	if req.ValidateOnly {
		return
	}
	code := codes(resp.Resources, func(r kmsg.AlterConfigsResponseResource) (configOwner, int16) {
		return configOwner{r.ResourceType, r.ResourceName}, r.ErrorCode
	})
	for _, e := range req.Resources {
		o := configOwner{e.ResourceType, e.ResourceName}
		t.add(code[o], o.logKey(), o.name, "change", "REPLACE_ALL")
		for _, c := range e.Configs {
			t.addConfig(code[o], o, kmsg.IncrementalAlterConfigOpSet, c.Name, c.Value)
		}
	}
}

func auditIncrementalAlterConfigs(
	t trail, req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse,
) {
	type result = kmsg.IncrementalAlterConfigsResponseResource
	if req.ValidateOnly {
		return
	}
	code := codes(resp.Resources, func(r result) (configOwner, int16) {
		return configOwner{r.ResourceType, r.ResourceName}, r.ErrorCode
	})
	for _, e := range req.Resources {
		o := configOwner{e.ResourceType, e.ResourceName}
		for _, c := range e.Configs {
			t.inert = !storable(e.ResourceType, c.Name)
			t.addConfig(code[o], o, c.Op, c.Name, c.Value)
		}
	}
}

func auditAlterReplicaLogDirs(
	t trail, req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse,
) {
	dirs := make(map[topicPartition]string)
	for _, dir := range req.Dirs {
		for _, e := range dir.Topics {
			for _, p := range e.Partitions {
				dirs[topicPartition{e.Topic, p}] = dir.Dir
			}
		}
	}
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			t.add(p.ErrorCode, "topic", r.Topic, "partition", p.Partition,
				"dir", dirs[topicPartition{r.Topic, p.Partition}])
		}
	}
}

func auditCreateToken(
	t trail, _ *kmsg.CreateDelegationTokenRequest, resp *kmsg.CreateDelegationTokenResponse,
) {
	t.add(resp.ErrorCode, "token", resp.TokenID, "owner", resp.PrincipalType+":"+resp.PrincipalName,
		"fingerprint", fingerprint(resp.HMAC), "expires", resp.ExpiryTimestamp)
}

func auditRenewToken(
	t trail, req *kmsg.RenewDelegationTokenRequest, resp *kmsg.RenewDelegationTokenResponse,
) {
	t.add(resp.ErrorCode, "fingerprint", fingerprint(req.HMAC), "expires", resp.ExpiryTimestamp)
}

func auditExpireToken(
	t trail, req *kmsg.ExpireDelegationTokenRequest, resp *kmsg.ExpireDelegationTokenResponse,
) {
	t.add(resp.ErrorCode, "fingerprint", fingerprint(req.HMAC), "expires", resp.ExpiryTimestamp)
}

// fingerprint links the lines of a token, which requests identify only by its secret.
func fingerprint(hmac []byte) string {
	sum := sha256.Sum256(hmac)
	return hex.EncodeToString(sum[:4])
}

func auditDeleteGroups(t trail, req *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	code := codes(resp.Groups, func(r kmsg.DeleteGroupsResponseGroup) (string, int16) {
		return r.Group, r.ErrorCode
	})
	for _, name := range slices.Compact(slices.Sorted(slices.Values(req.Groups))) {
		t.add(code[name], "group", name)
	}
}

func isMemberCommit(body kmsg.Request) bool {
	req, ok := body.(*kmsg.OffsetCommitRequest)
	return ok && req.Generation >= 0
}

// auditOffsetCommit logs a commit from outside the group, in one line. An admin's reset looks like
// the routine commit of a consumer that assigns its own partitions, so only the first of a
// connection and group in each window is logged.
func auditOffsetCommit(t trail, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) {
	stored := storedOffsets{t.g.image(), req, resp}
	failure := int16(0)
	partitions := 0
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			failure = cmp.Or(failure, p.ErrorCode)
			if p.ErrorCode == 0 {
				partitions++
			}
		}
	}
	if partitions > 0 {
		failure = 0
	}
	if outcome, failed := t.outcome(failure); failed {
		t.add(failure, "group", req.Group)
	} else if t.client.console { // not a consumer, and has no port to identify it
		t.add(failure, "group", req.Group, "partitions", partitions, "offsets", stored)
	} else if len(req.Topics) > 0 {
		what := [...]string{fmt.Sprint(t.client.addr), clip(req.Group), outcome}
		t.g.commits.limited(t.g.auditLevel, t.client, what, auditMessage, "group", req.Group,
			"partitions", partitions, "offsets", stored, "outcome", outcome)
	}
}

// storedOffsets are the offsets of a commit that succeeded. They are formatted only for a line.
type storedOffsets struct {
	im   *cluster.Image
	req  *kmsg.OffsetCommitRequest
	resp *kmsg.OffsetCommitResponse
}

func (s storedOffsets) String() string {
	key := func(name string, id [16]byte, index int32) topicPartition {
		if t := s.im.TopicByID(id); t != nil {
			name = t.Name
		}
		return topicPartition{name, index}
	}
	offsets := make(map[topicPartition]int64)
	for _, e := range s.req.Topics {
		for _, p := range e.Partitions {
			offsets[key(e.Topic, e.TopicID, p.Partition)] = p.Offset
		}
	}
	var text []byte
	for _, r := range s.resp.Topics {
		for _, p := range r.Partitions {
			k := key(r.Topic, r.TopicID, p.Partition)
			if p.ErrorCode == 0 &&
				len(text) <= 2*maxValueBytes {
				text = fmt.Appendf(text, ",%s-%d:%d", k.topic, k.index, offsets[k])
			}
		}
	}
	return strings.TrimPrefix(string(text), ",")
}

func auditOffsetDelete(t trail, req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) {
	if resp.ErrorCode != 0 || t.unknown {
		t.add(resp.ErrorCode, "group", req.Group)
	}
	seen := make(map[topicPartition]bool)
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			if key := (topicPartition{r.Topic, p.Partition}); !seen[key] {
				seen[key] = true
				t.add(p.ErrorCode, "group", req.Group, "topic", r.Topic, "partition", p.Partition)
			}
		}
	}
}

func auditElectLeaders(t trail, req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) {
	unclean := req.ElectionType == 1
	if resp.ErrorCode != 0 && req.Topics == nil {
		t.add(resp.ErrorCode, "topic", security.Wildcard, "unclean", unclean)
	}
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			t.add(p.ErrorCode, "topic", r.Topic, "partition", p.Partition, "unclean", unclean)
		}
	}
}

func auditAlterReassignments(
	t trail, req *kmsg.AlterPartitionAssignmentsRequest,
	resp *kmsg.AlterPartitionAssignmentsResponse,
) {
	code := make(map[topicPartition]int16)
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			code[topicPartition{r.Topic, p.Partition}] = p.ErrorCode
		}
	}
	for _, e := range req.Topics {
		for _, p := range e.Partitions {
			t.add(cmp.Or(resp.ErrorCode, code[topicPartition{e.Topic, p.Partition}]),
				"topic", e.Topic, "partition", p.Partition, "replicas", p.Replicas)
		}
	}
}

func auditAlterQuotas(
	t trail, req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse,
) {
	if req.ValidateOnly {
		return
	}
	code := codes(resp.Entries, func(r kmsg.AlterClientQuotasResponseEntry) (string, int16) {
		return entityName(r.Entity), r.ErrorCode
	})
	repeats := len(resp.Entries) < len(req.Entries)
	for _, e := range req.Entries {
		name := entityName(each(e.Entity, echoEntity))
		outcome := code[name]
		t.unknown = repeats && outcome != 0 // a repeated entity fails, but its first entry applies
		for _, op := range e.Ops {
			if op.Remove {
				t.add(outcome, "entity", name, "change", "DELETE", "key", op.Key)
			} else {
				t.add(outcome, "entity", name, "change", "SET", "key", op.Key, "value", op.Value)
			}
		}
	}
}

// entityName returns a unique name for a quota's owner. If a type repeats, the last name counts.
func entityName(entity []quotaEntity) string {
	parts := make(map[string]string)
	for _, e := range entity {
		name := "<default>"
		if e.Name != nil {
			name = url.QueryEscape(*e.Name)
		}
		parts[e.Type] = url.QueryEscape(e.Type) + ":" + name
	}
	return strings.Join(slices.Sorted(maps.Values(parts)), ",")
}

func auditAlterSCRAM(
	t trail, req *kmsg.AlterUserSCRAMCredentialsRequest,
	resp *kmsg.AlterUserSCRAMCredentialsResponse,
) {
	type result = kmsg.AlterUserSCRAMCredentialsResponseResult
	code := codes(resp.Results, func(r result) (string, int16) { return r.User, r.ErrorCode })
	mechanisms := map[int8]string{1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
	for _, d := range req.Deletions {
		t.add(code[d.Name], "user", d.Name, "change", "DELETE", "mechanism",
			mechanisms[d.Mechanism])
	}
	for _, u := range req.Upsertions {
		t.add(code[u.Name], "user", u.Name, "change", "SET", "mechanism", mechanisms[u.Mechanism])
	}
}

func auditUpdateFeatures(
	t trail, req *kmsg.UpdateFeaturesRequest, resp *kmsg.UpdateFeaturesResponse,
) {
	if req.ValidateOnly {
		return
	}
	for _, f := range req.FeatureUpdates { // The updates succeed or fail together.
		t.add(resp.ErrorCode, "feature", f.Feature, "version", f.MaxVersionLevel)
	}
}

func auditAddRaftVoter(t trail, req *kmsg.AddRaftVoterRequest, resp *kmsg.AddRaftVoterResponse) {
	t.add(resp.ErrorCode, "controller", strconv.Itoa(int(req.VoterID)))
}

func auditRemoveRaftVoter(
	t trail, req *kmsg.RemoveRaftVoterRequest, resp *kmsg.RemoveRaftVoterResponse,
) {
	t.add(resp.ErrorCode, "controller", strconv.Itoa(int(req.VoterID)))
}

func auditUnregisterController(
	t trail, req *kmsg.UnregisterControllerRequest, resp *kmsg.UnregisterControllerResponse,
) {
	t.add(resp.ErrorCode, "controller", strconv.Itoa(int(req.ControllerID)))
}

func auditUnregisterBroker(
	t trail, req *kmsg.UnregisterBrokerRequest, resp *kmsg.UnregisterBrokerResponse,
) {
	t.add(resp.ErrorCode, "broker", strconv.Itoa(int(req.BrokerID)))
}
