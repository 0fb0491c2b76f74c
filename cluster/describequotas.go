package cluster

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Match types of a filter component.
const (
	quotaMatchExact   kmsg.QuotasMatchType = 0
	quotaMatchDefault kmsg.QuotasMatchType = 1
	quotaMatchAny     kmsg.QuotasMatchType = 2
)

// DescribeClientQuotas handles a DescribeClientQuotas request.
func (im *Image) DescribeClientQuotas(
	req *kmsg.DescribeClientQuotasRequest,
) *kmsg.DescribeClientQuotasResponse {
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	if err := checkQuotaFilter(req.Components); err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
		return resp
	}
	resp.ErrorMessage = new("")
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	for q := range im.ClientQuotas() {
		if matchesQuota(q, req) {
			resp.Entries = append(resp.Entries, describeQuota(q))
		}
	}
	return resp
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, c := range components {
		switch {
		case c.EntityType == "":
			return reject(kerr.InvalidRequest, "Invalid empty entity type.")
		case seen[c.EntityType]:
			return reject(kerr.InvalidRequest,
				"Entity type %s cannot appear more than once in the filter.", c.EntityType)
		case !slices.Contains(quotaOrder, c.EntityType):
			return reject(kerr.UnsupportedVersion, "Unsupported entity type %s", c.EntityType)
		}
		seen[c.EntityType] = true
		if err := checkQuotaMatch(c); err != nil {
			return err
		}
	}
	if seen[QuotaIP] && len(seen) > 1 {
		return reject(kerr.InvalidRequest, "Invalid entity filter component combination. "+
			"IP filter component should not be used with user or clientId filter component.")
	}
	return nil
}

func checkQuotaMatch(c kmsg.DescribeClientQuotasRequestComponent) error {
	const also = "Request specified %s, but also specified a match string."
	switch {
	case c.MatchType < quotaMatchExact || c.MatchType > quotaMatchAny:
		return reject(kerr.InvalidRequest, "Unknown match type %d", c.MatchType)
	case c.MatchType == quotaMatchExact && c.Match == nil:
		return reject(kerr.InvalidRequest,
			"Request specified MATCH_TYPE_EXACT, but set match string to null.")
	case c.MatchType == quotaMatchDefault && c.Match != nil:
		return reject(kerr.InvalidRequest, also, "MATCH_TYPE_DEFAULT")
	case c.MatchType == quotaMatchAny && c.Match != nil:
		return reject(kerr.InvalidRequest, also, "MATCH_TYPE_SPECIFIED")
	}
	return nil
}

func matchesQuota(q *ClientQuota, req *kmsg.DescribeClientQuotasRequest) bool {
	if req.Strict && len(q.Entity) != len(req.Components) {
		return false
	}
	for _, c := range req.Components {
		matches := func(p QuotaPart) bool {
			switch c.MatchType {
			case quotaMatchExact:
				return p.Type == c.EntityType && p.Name != nil && *p.Name == *c.Match
			case quotaMatchDefault:
				return p.Type == c.EntityType && p.Name == nil
			}
			return p.Type == c.EntityType
		}
		if !slices.ContainsFunc(q.Entity, matches) {
			return false
		}
	}
	return true
}

func describeQuota(q *ClientQuota) kmsg.DescribeClientQuotasResponseEntry {
	result := kmsg.NewDescribeClientQuotasResponseEntry()
	for _, p := range q.Entity {
		part := kmsg.DescribeClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name}
		result.Entity = append(result.Entity, part)
	}
	for _, key := range slices.Sorted(maps.Keys(q.Limits)) {
		v := kmsg.DescribeClientQuotasResponseEntryValue{Key: key, Value: q.Limits[key]}
		result.Values = append(result.Values, v)
	}
	return result
}
