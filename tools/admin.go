package tools

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// Admin manages the users, ACLs and nodes of a running cluster. It is owned by one goroutine.
type Admin struct {
	client  *client
	cluster *Cluster
}

// NewAdmin takes a client's properties. It connects on first use.
func NewAdmin(values map[string]string) (Admin, error) {
	p := &properties{values: maps.Clone(values)}
	c := newClient(p, "oncelog-admin", queryTimeout)
	return Admin{c, &Cluster{settings: c.fork()}}, p.err
}

// Close closes the connections.
func (a Admin) Close() {
	a.client.close()
	a.cluster.close()
	a.client.pipes.close()
}

// Users returns the names of the SCRAM users.
func (a Admin) Users(ctx context.Context) (names []string, err error) {
	resp, err := new(kmsg.DescribeUserSCRAMCredentialsRequest).RequestWith(ctx, a.client)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Results {
		names = append(names, r.User)
	}
	return names, codeError(resp.ErrorCode, resp.ErrorMessage)
}

// SetPassword creates or replaces a user's credentials for both SCRAM mechanisms.
func (a Admin) SetPassword(ctx context.Context, user, password string) error {
	changes := map[string]*string{}
	for _, mechanism := range scramMechanisms {
		changes[mechanism] = new("password=" + password)
	}
	return a.client.alterCredentials(ctx, user, changes)
}

// DeleteUser deletes the SCRAM credentials that a user has.
func (a Admin) DeleteUser(ctx context.Context, user string) error {
	for _, mechanism := range scramMechanisms {
		err := a.client.alterCredentials(ctx, user, map[string]*string{mechanism: nil})
		if err != nil && !errors.Is(err, kerr.ResourceNotFound) {
			return err
		}
	}
	return nil
}

// ACLs returns all ACLs, sorted by resource.
func (a Admin) ACLs(ctx context.Context) ([]security.ACL, error) {
	return a.describe(ctx, security.Filter{
		Type: kmsg.ACLResourceTypeAny, Pattern: kmsg.ACLResourcePatternTypeAny,
	})
}

// describe returns the ACLs of the resources that f selects, sorted by resource.
func (a Admin) describe(ctx context.Context, f security.Filter) (acls []security.ACL, err error) {
	req := kmsg.DescribeACLsRequest{
		ResourceType: f.Type, ResourceName: f.Name, ResourcePatternType: f.Pattern,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	resp, err := req.RequestWith(ctx, a.client)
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
	return sortedACLs(acls), codeError(resp.ErrorCode, resp.ErrorMessage)
}

func sortedACLs(acls []security.ACL) []security.ACL {
	slices.SortFunc(acls, func(a, b security.ACL) int {
		return cmp.Or(cmp.Compare(a.Resource.Type, b.Resource.Type),
			cmp.Compare(a.Resource.Name, b.Resource.Name), cmp.Compare(a.Pattern, b.Pattern),
			cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Host, b.Host),
			cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
	})
	return slices.Compact(acls)
}

// CreateACLs adds ACLs in one request.
func (a Admin) CreateACLs(ctx context.Context, acls []security.ACL) error {
	var req kmsg.CreateACLsRequest
	for _, e := range acls {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: e.Resource.Type, ResourceName: e.Resource.Name,
			ResourcePatternType: e.Pattern, Principal: e.Principal, Host: e.Host,
			Operation: e.Operation, PermissionType: e.Permission,
		})
	}
	resp, err := req.RequestWith(ctx, a.client)
	if err != nil || len(resp.Results) < len(acls) {
		return cmp.Or(err, errIncomplete)
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, codeError(r.ErrorCode, r.ErrorMessage))
	}
	return err
}

// DeleteACLs removes ACLs in one request. One with the permission ANY stands for all ACLs of its
// resource pattern.
func (a Admin) DeleteACLs(ctx context.Context, acls []security.ACL) error {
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
	resp, err := req.RequestWith(ctx, a.client)
	if err != nil || len(resp.Results) < len(acls) {
		return cmp.Or(err, errIncomplete)
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, codeError(r.ErrorCode, r.ErrorMessage))
		for _, m := range r.MatchingACLs {
			err = cmp.Or(err, codeError(m.ErrorCode, m.ErrorMessage))
		}
	}
	return err
}
