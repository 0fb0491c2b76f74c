package cluster

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// openInMemory returns a controller with the given settings, and its warnings.
func openInMemory(t *testing.T, set ...string) (*Controller, *strings.Builder) {
	var log strings.Builder
	c, err := Open(Options{
		NodeID: 1, Config: testConfig(t, set...), Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Stores: func(string, *slog.Logger) (Stores, error) {
			s := raft.NewInmemStore()
			return Stores{
				Log: s, Stable: s, Snapshots: raft.NewInmemSnapshotStore(),
				Close: func() error { return nil },
			}, nil
		},
	})
	noError(t, err)
	t.Cleanup(func() { mustClose(t, c) })
	return c, &log
}

func expectCode(t *testing.T, code int16, want error) {
	t.Helper()
	if got := kerr.ErrorForCode(code); got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// allowTopics requests one ACL for each number in [from, to), and returns the first result.
func allowTopics(c *Controller, from, to int) kmsg.CreateACLsResponseResult {
	req := kmsg.NewPtrCreateACLsRequest()
	for i := from; i < to; i++ {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: fmt.Sprint(i),
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:a", Host: "*",
			Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	return c.CreateACLs(context.Background(), req).Results[0]
}

// A request that exceeds a limit changes nothing.
func TestACLsAreBounded(t *testing.T) {
	c, _ := openInMemory(t, "max.acls=100")
	expectCode(t, allowTopics(c, 0, 99).ErrorCode, nil)
	r := allowTopics(c, 99, 101)
	expectCode(t, r.ErrorCode, kerr.PolicyViolation)
	if n := c.Image().ACLs().Len(); n != 99 || !strings.Contains(*r.ErrorMessage, "max.acls=100") {
		t.Errorf("%d ACLs: %s", n, *r.ErrorMessage)
	}
	expectCode(t, allowTopics(c, 0, 100).ErrorCode, nil)

	all := []kmsg.DeleteACLsRequestFilter{
		{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1},
	}
	for _, tt := range []struct {
		filters, left int
		err           error
	}{{200, 100, kerr.InvalidRequest}, {2, 0, nil}} {
		req := &kmsg.DeleteACLsRequest{Filters: slices.Repeat(all, tt.filters)}
		r := c.DeleteACLs(t.Context(), req).Results[0]
		expectCode(t, r.ErrorCode, tt.err)
		if n := c.Image().ACLs().Len(); n != tt.left || len(r.MatchingACLs) != 100-tt.left {
			t.Errorf("%d filters: %d matches, %d left", tt.filters, len(r.MatchingACLs), n)
		}
	}
	c, _ = openInMemory(t)
	expectCode(t, allowTopics(c, 0, maxACLsPerRequest+1).ErrorCode, kerr.PolicyViolation)
}

// An ACL that this release would misread is neither stored nor replayed.
func TestUnsupportedACLIsRejected(t *testing.T) {
	c, _ := openInMemory(t)
	newer := accessRecords()[0].(aclRecord)
	padded := newer.acl
	newer.acl.Resource.Type++
	padded.Host = "010.0.0.0/8"
	for _, a := range []security.ACL{newer.acl, padded} {
		if c.Adopt(t.Context(), Adoption{Access: Access{ACLs: []security.ACL{a}}}) == nil {
			t.Errorf("adopted %v", a)
		}
	}
	if _, _, err := decodeEntry(encodeEntry(1, []record{newer})); err == nil {
		t.Errorf("decoded %v", newer.acl)
	}
}

const tokenSecret = "delegation.token.secret.key=s"

func newToken(
	c *Controller, user string, lifetime time.Duration,
) *kmsg.CreateDelegationTokenResponse {
	req := &kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: lifetime.Milliseconds()}
	return TokenClient{Controller: c, Principal: "User:" + user}.Create(context.Background(), req)
}

func TestExpiredTokensAreSwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := openInMemory(t, tokenSecret)
		newToken(c, "a", time.Minute)
		newToken(c, "a", 90*time.Minute)
		for i, want := range []int{2, 1, 1, 0} {
			time.Sleep(31 * time.Minute)
			allowTopics(c, i, i+1) // other requests do not postpone the sweep
			if n := c.Image().tokens.Len(); n != want {
				t.Fatalf("step %d: %d tokens, want %d", i, n, want)
			}
		}
		if c.nextSweep() != nil {
			t.Error("a sweep is scheduled without tokens")
		}
	})
}

func TestTokensAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, log := openInMemory(t, tokenSecret,
			"max.delegation.tokens=2", "max.delegation.tokens.per.user=1")
		for range 2 { // expired tokens make room before the sweep
			expectCode(t, newToken(c, "a", time.Second).ErrorCode, nil)
			expectCode(t, newToken(c, "a", 0).ErrorCode, kerr.PolicyViolation)
			long := strings.Repeat("x", maxTokenBytes)
			expectCode(t, newToken(c, long, 0).ErrorCode, kerr.PolicyViolation)
			expectCode(t, newToken(c, "b", time.Second).ErrorCode, nil)
			expectCode(t, newToken(c, "c", 0).ErrorCode, kerr.PolicyViolation)
			time.Sleep(2 * time.Second)
		}
		if n := c.Image().tokens.Len(); n != 2 ||
			strings.Count(log.String(), "max.delegation.tokens") != 1 {
			t.Errorf("%d tokens, log:\n%s", n, log)
		}
	})
}

func TestTokenTimesDoNotOverflow(t *testing.T) {
	const forever = ".ms=9223372036854775807"
	c, _ := openInMemory(t, tokenSecret, "delegation.token.max.lifetime"+forever,
		"delegation.token.expiry.time"+forever)
	if r := newToken(c, "a", 0); r.ExpiryTimestamp != math.MaxInt64 {
		t.Errorf("expiry %d", r.ExpiryTimestamp)
	}
}

func TestTokensNeedALoginAndASecret(t *testing.T) {
	c, _ := openInMemory(t)
	for client, want := range map[*TokenClient]error{
		{Principal: security.Anonymous}:      kerr.DelegationTokenRequestNotAllowed,
		{Principal: "User:a", ByToken: true}: kerr.DelegationTokenRequestNotAllowed,
		{Principal: "User:a"}:                kerr.DelegationTokenAuthDisabled,
	} {
		client.Controller = c
		ctx := t.Context()
		expectCode(t, client.Create(ctx, new(kmsg.CreateDelegationTokenRequest)).ErrorCode, want)
		expectCode(t, client.Renew(ctx, new(kmsg.RenewDelegationTokenRequest)).ErrorCode, want)
		expectCode(t, client.Expire(ctx, new(kmsg.ExpireDelegationTokenRequest)).ErrorCode, want)
		expectCode(t, client.Describe(new(kmsg.DescribeDelegationTokenRequest)).ErrorCode, want)
	}
}

// The values are those of the example in RFC 7677.
func TestParseScramUser(t *testing.T) {
	const prefix = "SCRAM-SHA-256=[salt=W22ZaJ0SNY7soEsUEjb6gQ==,"
	want, err := ParseScramUser(prefix + `name="a,b",password=pencil]`)
	noError(t, err)
	key := base64.StdEncoding.EncodeToString(want.Credentials[ScramSHA256].StoredKey)
	if want.Name != "a,b" || key != "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=" {
		t.Errorf("user %q, stored key %s", want.Name, key)
	}
	for _, fields := range []string{
		`password="pencil",iterations=4096`,
		`saltedpassword="xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0="`,
	} {
		got, err := ParseScramUser(prefix + fields + `,name="a,b"]`)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, %v", fields, got, err)
		}
	}
	for _, arg := range []string{
		"pencil", "SCRAM-SHA-1=[name=a,password=pencil]", prefix + "name=a,password=pencil",
		prefix + "password=pencil]", prefix + "name=a]", prefix + "name=a,password=x,pencil]",
		prefix + "name=a,password=x,iterations=pencil]", prefix + "name=a,password=x,iterations=1]",
		prefix + "name=a,password=x,salt=pencil]", prefix + "name=a,saltedpassword=pencil==]",
	} {
		if _, err := ParseScramUser(arg); err == nil || strings.Contains(err.Error(), "pencil") {
			t.Errorf("%s: %v", arg, err)
		}
	}
}

func FuzzParseScramUser(f *testing.F) {
	f.Add(`SCRAM-SHA-512=[name="a,b",password=p,iterations=4096,salt=AA==]`)
	f.Add(`SCRAM-SHA-256=[name=",saltedpassword=]`)
	f.Fuzz(func(t *testing.T, arg string) {
		if u, err := ParseScramUser(arg); err == nil {
			noError(t, Access{Users: []*ScramUser{u}}.Check())
		}
	})
}
