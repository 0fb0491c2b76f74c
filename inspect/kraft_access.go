package inspect

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
	"oncelog/security"
)

// kafkaAccess is the state of the users, ACLs, tokens and quotas in a KRaft metadata log.
type kafkaAccess struct {
	users  map[string]*cluster.ScramUser
	acls   map[protocol.UUID]security.ACL
	tokens map[string]*cluster.DelegationToken
	quotas map[string]*cluster.ClientQuota // by formatEntity
}

func newKafkaAccess() kafkaAccess {
	return kafkaAccess{
		map[string]*cluster.ScramUser{}, map[protocol.UUID]security.ACL{},
		map[string]*cluster.DelegationToken{}, map[string]*cluster.ClientQuota{},
	}
}

// replay applies a record, and ignores those of other types.
func (k kafkaAccess) replay(name string, o object) {
	id, _ := o.get("id").(protocol.UUID)
	switch name {
	case "AccessControlEntryRecord":
		k.acls[id] = security.ACL{
			Resource: security.Resource{
				Type: kmsg.ACLResourceType(o.int("resourceType")), Name: o.text("resourceName"),
			},
			Pattern:    kmsg.ACLResourcePatternType(o.int("patternType")),
			Principal:  o.text("principal"),
			Host:       o.text("host"),
			Operation:  kmsg.ACLOperation(o.int("operation")),
			Permission: kmsg.ACLPermissionType(o.int("permissionType")),
		}
	case "RemoveAccessControlEntryRecord":
		delete(k.acls, id)
	case "DelegationTokenRecord":
		t := &cluster.DelegationToken{
			ID: o.text("tokenId"), Owner: o.text("owner"), Requester: o.text("requester"),
			IssueMillis: o.int("issueTimestamp"), ExpiryMillis: o.int("expirationTimestamp"),
			MaxMillis: o.int("maxTimestamp"),
		}
		for _, renewer := range o.get("renewers").([]any) {
			t.Renewers = append(t.Renewers, renewer.(string))
		}
		k.tokens[t.ID] = t
	case "RemoveDelegationTokenRecord":
		delete(k.tokens, o.text("tokenId"))
	case "UserScramCredentialRecord":
		blob := func(field string) []byte { return o.get(field).([]byte) }
		k.credentials(o.text("name"))[int8(o.int("mechanism"))] = cluster.ScramCredential{
			Salt: blob("salt"), StoredKey: blob("storedKey"), ServerKey: blob("serverKey"),
			Iterations: int32(o.int("iterations")),
		}
	case "RemoveUserScramCredentialRecord":
		left := k.credentials(o.text("name"))
		delete(left, int8(o.int("mechanism")))
		if len(left) == 0 {
			delete(k.users, o.text("name"))
		}
	case "ClientQuotaRecord":
		k.replayQuota(o)
	}
}

func (k kafkaAccess) credentials(user string) map[int8]cluster.ScramCredential {
	if k.users[user] == nil {
		k.users[user] = &cluster.ScramUser{
			Name: user, Credentials: map[int8]cluster.ScramCredential{},
		}
	}
	return k.users[user].Credentials
}

func (k kafkaAccess) replayQuota(o object) {
	var entity []cluster.QuotaPart
	for _, e := range o.get("entity").([]any) {
		part := cluster.QuotaPart{Type: e.(object).text("entityType")}
		if name, ok := e.(object).get("entityName").(string); ok {
			part.Name = &name
		}
		if part.Type == cluster.QuotaClientID {
			entity = slices.Insert(entity, 0, part)
		} else {
			entity = append(entity, part)
		}
	}
	key := formatEntity(entity)
	if k.quotas[key] == nil {
		k.quotas[key] = &cluster.ClientQuota{Entity: entity, Limits: map[string]float64{}}
	}
	limits := k.quotas[key].Limits
	if !o.get("remove").(bool) {
		limits[o.text("key")] = o.get("value").(float64)
	} else {
		delete(limits, o.text("key"))
		if len(limits) == 0 {
			delete(k.quotas, key)
		}
	}
}

// list returns the entries in no particular order.
func (k kafkaAccess) list() cluster.Access {
	return cluster.Access{
		Users:  slices.Collect(maps.Values(k.users)),
		ACLs:   slices.Collect(maps.Values(k.acls)),
		Tokens: slices.Collect(maps.Values(k.tokens)),
		Quotas: slices.Collect(maps.Values(k.quotas)),
	}
}
