package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// maxACLsPerRequest limits the ACLs that one request creates, as in Kafka.
const maxACLsPerRequest = 10_000

// DescribeACLs handles a DescribeAcls request.
func (im *Image) DescribeACLs(req *kmsg.DescribeACLsRequest) *kmsg.DescribeACLsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	resp.ErrorMessage = new("")
	var previous security.ACL
	for a := range im.acls.Select(security.Filter{
		Type: req.ResourceType, Name: req.ResourceName, Pattern: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host,
		Operation: req.Operation, Permission: req.PermissionType,
	}) {
		if a.Resource != previous.Resource || a.Pattern != previous.Pattern {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: a.Resource.Type, ResourceName: a.Resource.Name,
				ResourcePatternType: a.Pattern,
			})
		}
		previous = a
		r := &resp.Resources[len(resp.Resources)-1]
		r.ACLs = append(r.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host,
			Operation: a.Operation, PermissionType: a.Permission,
		})
	}
	return resp
}

// CreateACLs handles a CreateAcls request.
func (c *Controller) CreateACLs(
	ctx context.Context, req *kmsg.CreateACLsRequest,
) *kmsg.CreateACLsResponse {
	var valid []security.ACL
	var err error
	invalid := make([]error, len(req.Creations))
	for i, r := range req.Creations {
		a := security.ACL{
			Resource: security.Resource{Type: r.ResourceType, Name: r.ResourceName},
			Pattern:  r.ResourcePatternType, Principal: r.Principal, Host: r.Host,
			Operation: r.Operation, Permission: r.PermissionType,
		}
		invalid[i] = checkACL(a)
		switch {
		case invalid[i] != nil:
		case a.Defined():
			valid = append(valid, a)
		default:
			err = reject(kerr.InvalidRequest, "ANY and MATCH are valid only in filters")
		}
	}
	if err == nil {
		err = c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
			return d.createACLs(valid)
		})
	}
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	for _, own := range invalid {
		result := kmsg.CreateACLsResponseResult{ErrorMessage: new("")}
		if err := cmp.Or(own, err); err != nil {
			result.ErrorCode, result.ErrorMessage = codeAndMessage(err)
		}
		resp.Results = append(resp.Results, result)
	}
	return resp
}

// createACLs adds all the ACLs or none, so that a limit cannot separate a grant from its denials.
func (d *decider) createACLs(acls []security.ACL) (records []record, err error) {
	seen := map[security.ACL]bool{}
	limit := int(d.broker().Int("max.acls"))
	for _, a := range acls {
		switch {
		case seen[a] || d.im.acls.Contains(a):
			continue
		case len(records) == maxACLsPerRequest:
			return nil, reject(kerr.PolicyViolation,
				"A request can create at most %d ACLs.", maxACLsPerRequest)
		case d.im.acls.Len()+len(records) >= limit:
			return nil, reject(kerr.PolicyViolation,
				"The cluster would have more than max.acls=%d ACLs.", limit)
		}
		seen[a] = true
		records = append(records, addACL(a))
	}
	return append(records, d.noteOwnACLs(acls)...), nil
}

// inEnum reports whether v is one of the values 1 to last. It includes ANY and MATCH.
func inEnum[T ~int8](v, last T) bool { return v >= 1 && v <= last }

// checkACL validates a new ACL in the order and words of Kafka. It accepts ANY and MATCH.
func checkACL(a security.ACL) error {
	var problem string
	switch r := a.Resource; {
	case r.Type == kmsg.ACLResourceTypeCluster && r.Name != security.ClusterName:
		problem = "The only valid name for the CLUSTER resource is " + security.ClusterName
	case r.Name == "":
		problem = "Invalid empty resource name"
	case !inEnum(r.Type, kmsg.ACLResourceTypeUser):
		problem = "Invalid resourceType UNKNOWN"
	case !inEnum(a.Pattern, kmsg.ACLResourcePatternTypePrefixed):
		problem = "Invalid patternType UNKNOWN"
	case !inEnum(a.Operation, security.LastOperation):
		problem = "Invalid operation UNKNOWN"
	case !inEnum(a.Permission, kmsg.ACLPermissionTypeAllow):
		problem = "Invalid permissionType UNKNOWN"
	case !strings.Contains(a.Principal, ":"):
		problem = "Could not parse principal from `" + a.Principal + "` (no colon is present " +
			"separating the principal type from the principal name)"
	case a.Host == "":
		problem = "Host pattern cannot be null or empty"
	default:
		return checkRange(a.Host)
	}
	return reject(kerr.InvalidRequest, "%s", problem)
}

// checkRange rejects a host that has a slash but is not a CIDR range.
func checkRange(host string) error {
	text, suffix, isRange := strings.Cut(host, "/")
	if p, err := netip.ParsePrefix(host); !isRange || err == nil && !p.Addr().Is4In6() {
		return nil
	}
	addr, _ := netip.ParseAddr(text)
	reason := "Could not parse [" + host + "]"
	switch bits, _ := strconv.Atoi(suffix); {
	case addr.Is4() && bits > 32:
		reason = fmt.Sprintf("Value [%d] not in range [0,32]", bits)
	case addr.Is6() && bits > 128:
		reason += " - prefix length must be between 0 and 128"
	case addr.Is4In6():
		reason = "Could not parse [" + text + "] - not an IPv6 address"
	}
	return reject(kerr.InvalidRequest, "Invalid CIDR notation '%s': %s", host, reason)
}

// DeleteACLs handles a DeleteAcls request. The filters run on the caller's goroutine, because each
// may visit every ACL. An ACL that is created meanwhile counts as created afterwards.
func (c *Controller) DeleteACLs(
	ctx context.Context, req *kmsg.DeleteACLsRequest,
) *kmsg.DeleteACLsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	selected, err := selectACLs(ctx, c.Image().acls, req.Filters, resp.Results)
	if err == nil {
		err = c.propose(ctx, func(*decider) []record { return selected })
	}
	for i := 0; err != nil && i < len(resp.Results); i++ {
		r := &resp.Results[i]
		r.ErrorCode, r.ErrorMessage = codeAndMessage(err)
		r.MatchingACLs = nil
	}
	return resp
}

// selectACLs fills in the result of each filter, and returns the records that remove the matches.
func selectACLs(
	ctx context.Context, acls *security.ACLSet,
	filters []kmsg.DeleteACLsRequestFilter, results []kmsg.DeleteACLsResponseResult,
) (records []record, err error) {
	for i, f := range filters {
		if ctx.Err() != nil {
			return nil, kerr.RequestTimedOut
		}
		r := &results[i]
		r.ErrorCode, r.ErrorMessage = codeAndMessage(checkACLFilter(f))
		if r.ErrorCode != 0 {
			continue
		}
		for a := range acls.Select(security.Filter{
			Type: f.ResourceType, Name: f.ResourceName, Pattern: f.ResourcePatternType,
			Principal: f.Principal, Host: f.Host,
			Operation: f.Operation, Permission: f.PermissionType,
		}) {
			records = append(records, removeACLRecord{aclID(a)})
			r.MatchingACLs = append(r.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: a.Resource.Type, ResourceName: a.Resource.Name,
				ResourcePatternType: a.Pattern, Principal: a.Principal, Host: a.Host,
				Operation: a.Operation, PermissionType: a.Permission,
			})
		}
		if len(records) > acls.Len()+maxACLsPerRequest {
			return nil, reject(kerr.InvalidRequest, "Too many filters match the same ACLs.")
		}
	}
	return records, nil
}

func checkACLFilter(f kmsg.DeleteACLsRequestFilter) error {
	switch {
	case !inEnum(f.ResourceType, kmsg.ACLResourceTypeUser),
		!inEnum(f.ResourcePatternType, kmsg.ACLResourcePatternTypePrefixed):
		return reject(kerr.InvalidRequest, "Unknown patternFilter.")
	case !inEnum(f.Operation, security.LastOperation),
		!inEnum(f.PermissionType, kmsg.ACLPermissionTypeAllow):
		return reject(kerr.InvalidRequest, "Unknown entryFilter.")
	}
	return nil
}
