package kclient

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// DescribeACLs returns the ACLs of the resources that f selects, sorted by resource.
func (c *Client) DescribeACLs(
	ctx context.Context, f security.Filter,
) (acls []security.ACL, err error) {
	req := kmsg.DescribeACLsRequest{
		ResourceType: f.Type, ResourceName: f.Name, ResourcePatternType: f.Pattern,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for _, e := range r.ACLs {
			acls = append(acls, security.ACL{
				Resource: security.Resource{Type: r.ResourceType, Name: r.ResourceName},
				Pattern:  r.ResourcePatternType, Principal: e.Principal, Host: e.Host,
				Operation: e.Operation, Permission: e.PermissionType,
			})
		}
	}
	return SortedACLs(acls), CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// SortedACLs sorts acls by resource, and removes duplicates.
func SortedACLs(acls []security.ACL) []security.ACL {
	slices.SortFunc(acls, func(a, b security.ACL) int {
		return cmp.Or(cmp.Compare(a.Resource.Type, b.Resource.Type),
			cmp.Compare(a.Resource.Name, b.Resource.Name), cmp.Compare(a.Pattern, b.Pattern),
			cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Host, b.Host),
			cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
	})
	return slices.Compact(acls)
}

// CreateACLs adds ACLs in one request.
func (c *Client) CreateACLs(ctx context.Context, acls []security.ACL) error {
	var req kmsg.CreateACLsRequest
	for _, e := range acls {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: e.Resource.Type, ResourceName: e.Resource.Name,
			ResourcePatternType: e.Pattern, Principal: e.Principal, Host: e.Host,
			Operation: e.Operation, PermissionType: e.Permission,
		})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil || len(resp.Results) < len(acls) {
		return cmp.Or(err, ErrIncomplete)
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, CodeError(r.ErrorCode, r.ErrorMessage))
	}
	return err
}

// DeleteACLs removes ACLs in one request. One with the permission ANY stands for all ACLs of its
// resource pattern.
func (c *Client) DeleteACLs(ctx context.Context, acls []security.ACL) error {
	var req kmsg.DeleteACLsRequest
	for _, e := range acls {
		f := kmsg.DeleteACLsRequestFilter{
			ResourceType: e.Resource.Type, ResourceName: &e.Resource.Name,
			ResourcePatternType: e.Pattern, Operation: kmsg.ACLOperationAny,
			PermissionType: e.Permission,
		}
		if e.Permission != kmsg.ACLPermissionTypeAny {
			f.Principal = &e.Principal
			f.Host = &e.Host
			f.Operation = e.Operation
		}
		req.Filters = append(req.Filters, f)
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil || len(resp.Results) < len(acls) {
		return cmp.Or(err, ErrIncomplete)
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, CodeError(r.ErrorCode, r.ErrorMessage))
		for _, m := range r.MatchingACLs {
			err = cmp.Or(err, CodeError(m.ErrorCode, m.ErrorMessage))
		}
	}
	return err
}

// ACLs returns all ACLs, sorted by resource.
func (c *Client) ACLs(ctx context.Context) ([]security.ACL, error) {
	return c.DescribeACLs(ctx, security.Filter{
		Type: kmsg.ACLResourceTypeAny, Pattern: kmsg.ACLResourcePatternTypeAny,
	})
}
