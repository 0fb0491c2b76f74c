package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The responses match Apache Kafka without an authorizer. An UNKNOWN value closes the connection.
func TestACLsAreDisabled(t *testing.T) {
	s := startServer(t)
	type acl struct {
		resource   kmsg.ACLResourceType
		pattern    kmsg.ACLResourcePatternType
		operation  kmsg.ACLOperation
		permission kmsg.ACLPermissionType
		closes     bool
	}
	for _, a := range []acl{
		{1, 1, 1, 1, false}, {2, 3, 3, 3, false}, {99, 99, 99, 99, false},
		{0, 1, 1, 1, true}, {1, 0, 1, 1, true}, {1, 1, 0, 1, true}, {1, 1, 1, 0, true},
	} {
		for version := int16(1); version <= 3; version++ {
			describe := kmsg.NewPtrDescribeACLsRequest()
			describe.Version = version
			describe.ResourceType = a.resource
			describe.ResourcePatternType = a.pattern
			describe.Operation = a.operation
			describe.PermissionType = a.permission
			create := kmsg.NewPtrCreateACLsRequest()
			create.Version = version
			creation := kmsg.CreateACLsRequestCreation{
				ResourceType: a.resource, ResourcePatternType: a.pattern, Operation: a.operation,
				PermissionType: a.permission, ResourceName: "r",
			}
			create.Creations = []kmsg.CreateACLsRequestCreation{
				{ResourceType: 2, ResourcePatternType: 3, Operation: 3, PermissionType: 3},
				creation,
			}
			remove := kmsg.NewPtrDeleteACLsRequest()
			remove.Version = version
			remove.Filters = []kmsg.DeleteACLsRequestFilter{
				{
					ResourceType: a.resource, ResourcePatternType: a.pattern,
					Operation: a.operation, PermissionType: a.permission,
				},
			}
			if a.closes {
				for _, req := range []kmsg.Request{describe, create, remove} {
					c := dial(t, s)
					c.send(req)
					c.expectClosed()
				}
				continue
			}
			c := dial(t, s)
			got := do(c, describe)
			if got.ErrorCode != kerr.SecurityDisabled.Code ||
				orNull(got.ErrorMessage) != "No Authorizer is configured on the broker" ||
				len(got.Resources) > 0 {
				t.Errorf("v%d describe: %+v", version, got)
			}
			created := do(c, create)
			if len(created.Results) != 2 ||
				created.Results[1].ErrorCode != kerr.SecurityDisabled.Code ||
				orNull(created.Results[1].ErrorMessage) != "No Authorizer is configured." {
				t.Errorf("v%d create: %+v", version, created)
			}
			deleted := do(c, remove)
			if len(deleted.Results) != 1 ||
				deleted.Results[0].ErrorCode != kerr.SecurityDisabled.Code ||
				orNull(deleted.Results[0].ErrorMessage) != "No Authorizer is configured." {
				t.Errorf("v%d delete: %+v", version, deleted)
			}
		}
	}
}

// A plaintext listener rejects authentication and keeps the connection open.
func TestSASLAndTokensOnPlaintext(t *testing.T) {
	c := dial(t, startServer(t))
	for version := range int16(2) {
		req := kmsg.NewPtrSASLHandshakeRequest()
		req.Version = version
		req.Mechanism = "PLAIN"
		if got := do(c, req); got.ErrorCode != kerr.IllegalSaslState.Code ||
			len(got.SupportedMechanisms) > 0 {
			t.Errorf("handshake v%d: %+v", version, got)
		}
	}
	for version := range int16(3) {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version = version
		req.SASLAuthBytes = []byte("\x00u\x00p")
		got := do(c, req)
		if got.ErrorCode != kerr.IllegalSaslState.Code ||
			orNull(got.ErrorMessage) !=
				"SaslAuthenticate request received after successful authentication" ||
			got.SessionLifetimeMillis != 0 {
			t.Errorf("authenticate v%d: %+v", version, got)
		}
	}
	for version := int16(1); version <= 3; version++ {
		create := kmsg.NewPtrCreateDelegationTokenRequest()
		create.Version = version
		create.OwnerPrincipalType = new("User")
		create.OwnerPrincipalName = new("anna")
		got := do(c, create)
		owner := "ANONYMOUS"
		if version == 3 {
			owner = "anna"
		}
		if got.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code ||
			got.PrincipalType != "User" || got.PrincipalName != owner ||
			got.IssueTimestamp != -1 || got.ExpiryTimestamp != -1 || got.MaxTimestamp != -1 {
			t.Errorf("create v%d: %+v", version, got)
		}
		describe := kmsg.NewPtrDescribeDelegationTokenRequest()
		describe.Version = version
		if got := do(c, describe); got.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code ||
			len(got.TokenDetails) > 0 {
			t.Errorf("describe v%d: %+v", version, got)
		}
		if version == 3 {
			continue
		}
		renew := kmsg.NewPtrRenewDelegationTokenRequest()
		renew.Version = version
		if got := do(c, renew); got.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code ||
			got.ExpiryTimestamp != -1 {
			t.Errorf("renew v%d: %+v", version, got)
		}
		expire := kmsg.NewPtrExpireDelegationTokenRequest()
		expire.Version = version
		if got := do(c, expire); got.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code ||
			got.ExpiryTimestamp != -1 {
			t.Errorf("expire v%d: %+v", version, got)
		}
	}
}

func TestScramCredentials(t *testing.T) {
	c := dial(t, startServer(t))
	describe := func(users ...string) string {
		req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
		for _, u := range users {
			req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
		}
		resp := do(c, req)
		if resp.ErrorCode != 0 || orNull(resp.ErrorMessage) != "" {
			t.Errorf("%d %s", resp.ErrorCode, orNull(resp.ErrorMessage))
		}
		var rows []string
		for _, r := range resp.Results {
			row := fmt.Sprintf("%s %v %q", r.User, codeName(r.ErrorCode), orNull(r.ErrorMessage))
			for _, i := range r.CredentialInfos {
				row += fmt.Sprintf(" %d/%d", i.Mechanism, i.Iterations)
			}
			rows = append(rows, row)
		}
		return strings.Join(rows, "; ")
	}
	alter := func(user string, mechanism int8, iterations int32) string {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		if iterations == 0 {
			req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{
				{Name: user, Mechanism: mechanism},
			}
		} else {
			req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				{
					Name: user, Mechanism: mechanism, Iterations: iterations, Salt: []byte("s"),
					SaltedPassword: []byte("p"),
				},
			}
		}
		r := do(c, req).Results[0]
		return fmt.Sprintf("%s %v %s", r.User, codeName(r.ErrorCode), orNull(r.ErrorMessage))
	}
	if got := describe(); got != "" {
		t.Error(got)
	}
	for _, row := range []struct {
		user       string
		mechanism  int8
		iterations int32
		want       string
	}{
		{"bert", 1, 4096, "bert 0 null"}, {"anna", 2, 8192, "anna 0 null"},
		{"anna", 1, 9000, "anna 0 null"},
		{"anna", 1, 4095, "anna UNACCEPTABLE_CREDENTIAL Too few iterations"},
		{"anna", 3, 4096, "anna UNSUPPORTED_SASL_MECHANISM Unknown SCRAM mechanism"},
		{"", 1, 4096, " UNACCEPTABLE_CREDENTIAL Username must not be empty"},
		{"carl", 1, 0,
			"carl RESOURCE_NOT_FOUND Attempt to delete a user credential that does not exist"},
	} {
		if got := alter(row.user, row.mechanism, row.iterations); got != row.want {
			t.Errorf("%+v: %s", row, got)
		}
	}
	if got := describe(); got != `anna 0 "" 1/9000 2/8192; bert 0 "" 1/4096` {
		t.Error(got)
	}
	got := describe("carl", "bert", "anna", "bert")
	if got != `carl RESOURCE_NOT_FOUND "Attempt to describe a user credential that does not `+
		`exist: carl"; `+
		`bert DUPLICATE_RESOURCE "Cannot describe SCRAM credentials for the same user twice `+
		`in a single request: bert"; anna 0 "" 1/9000 2/8192` {
		t.Error(got)
	}
	alter("anna", 1, 0)
	alter("bert", 1, 0)
	if got := describe(); got != `anna 0 "" 2/8192` {
		t.Error(got)
	}
}
