package survey

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Quota is one limit of one entity.
type Quota struct {
	// Entity has names by their type: "user", "client-id" or "ip". A nil name is the default, which
	// applies to each that has no quota of its own.
	Entity map[string]*string `json:"entity"`
	Key    string             `json:"key"`
	Value  float64            `json:"value"`
}

// String identifies the quota, without its value.
func (q Quota) String() string {
	var parts []string
	for _, kind := range slices.Backward(slices.Sorted(maps.Keys(q.Entity))) {
		if name := q.Entity[kind]; name == nil {
			parts = append(parts, "each "+kind)
		} else {
			parts = append(parts, kind+" "+strconv.Quote(*name))
		}
	}
	return q.Key + " of " + strings.Join(parts, " with ")
}

// ListQuotas returns all client quotas, in any order.
func ListQuotas(ctx context.Context, c Cluster) (quotas []Quota, err error) {
	resp, err := (&kmsg.DescribeClientQuotasRequest{Version: 1}).RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return nil, err
	}
	for _, e := range resp.Entries {
		entity := map[string]*string{}
		for _, part := range e.Entity {
			entity[part.Type] = part.Name
		}
		for _, v := range e.Values {
			quotas = append(quotas, Quota{entity, v.Key, v.Value})
		}
	}
	return quotas, CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// SetQuota sets a quota, or removes it if its value is 0.
func SetQuota(ctx context.Context, c Cluster, q Quota) error {
	entry := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{
		{Key: q.Key, Value: q.Value, Remove: q.Value == 0},
	}}
	for kind, name := range q.Entity {
		entry.Entity = append(entry.Entity,
			kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: name})
	}
	req := kmsg.AlterClientQuotasRequest{Version: 1}
	req.Entries = append(req.Entries, entry)
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil || len(resp.Entries) == 0 {
		return cmp.Or(err, errIncomplete)
	}
	return CodeError(resp.Entries[0].ErrorCode, resp.Entries[0].ErrorMessage)
}
