package cluster

import (
	"context"
	"crypto/hmac"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/security"
)

const (
	userType = "User" // the only type of principal that can log in

	// maxTokenBytes limits the record of a token, which any user may create.
	maxTokenBytes = 8 << 10
)

// A TokenClient handles the delegation token requests of one connection.
type TokenClient struct {
	Controller *Controller
	Principal  string
	ByToken    bool // the connection has logged in with a token
	ByScram    bool // the connection has logged in by SCRAM
	Authorized func(kmsg.ACLOperation, security.Resource) bool
}

// permitted reports whether the client has proved an identity of its own. A token must not be able
// to extend or replace itself.
func (c TokenClient) permitted() bool { return !c.ByToken && c.Principal != security.Anonymous }

// secret returns the key of the tokens' HMACs, or "" if tokens are disabled.
func (c TokenClient) secret() string {
	secret, _ := c.Controller.options.Config.Value("delegation.token.secret.key")
	return secret
}

// Create handles a CreateDelegationToken request.
func (c TokenClient) Create(
	ctx context.Context, req *kmsg.CreateDelegationTokenRequest,
) *kmsg.CreateDelegationTokenResponse {
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	kind, name := splitPrincipal(c.Principal)
	resp.TokenRequesterPrincipalType = kind
	resp.TokenRequesterPrincipalName = name
	users := true // whether all principals have userType
	if owner := req.OwnerPrincipalName; owner != nil && *owner != "" {
		if req.OwnerPrincipalType != nil {
			kind = *req.OwnerPrincipalType
			name = *owner
		}
		users = req.OwnerPrincipalType != nil && kind == userType
	}
	resp.PrincipalType = kind
	resp.PrincipalName = name
	resp.IssueTimestamp = -1
	resp.ExpiryTimestamp = -1
	resp.MaxTimestamp = -1
	resp.HMAC = []byte{}
	t := DelegationToken{Owner: kind + ":" + name, Requester: c.Principal}
	for _, r := range req.Renewers {
		users = users && r.PrincipalType == userType
		t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	var err error
	switch {
	case !c.permitted():
		err = kerr.DelegationTokenRequestNotAllowed
	case t.Owner != c.Principal && !c.Authorized(kmsg.ACLOperationCreateTokens, t.ownerResource()):
		err = kerr.DelegationTokenAuthorizationFailed
	case !users:
		err = kerr.InvalidPrincipalType
	case c.secret() == "":
		err = kerr.DelegationTokenAuthDisabled
		resp.IssueTimestamp = 0
		resp.ExpiryTimestamp = 0
		resp.MaxTimestamp = 0
	default:
		lifetime := req.MaxLifetimeMillis
		err = c.Controller.proposeOrReject(ctx, func(d *decider) ([]record, error) {
			// A session that has outlived its user must not get a new credential.
			if _, user := splitPrincipal(c.Principal); c.ByScram && d.im.ScramUser(user) == nil {
				return nil, kerr.DelegationTokenRequestNotAllowed
			}
			now := c.Controller.options.Clock.Now()
			records, err := d.createToken(&t, lifetime, now.UnixMilli())
			c.Controller.logTokenLimit(err)
			return records, err
		})
	}
	resp.ErrorCode, _ = codeAndMessage(err)
	if err == nil {
		resp.TokenID = t.ID
		resp.HMAC = security.TokenHMAC(c.secret(), t.ID)
		resp.IssueTimestamp = t.IssueMillis
		resp.MaxTimestamp = t.MaxMillis
		resp.ExpiryTimestamp = t.ExpiryMillis
	}
	return resp
}

// logTokenLimit names the limit at most once a minute, because the response has no message.
func (c *Controller) logTokenLimit(err error) {
	if errors.Is(err, kerr.PolicyViolation) && time.Since(c.tokenLimitLogged) >= time.Minute {
		c.tokenLimitLogged = time.Now()
		c.options.Logger.Warn("rejected a delegation token", slog.Any("error", err))
	}
}

// createToken sets the id and the times of t. Expired tokens make room for it if necessary.
func (d *decider) createToken(t *DelegationToken, lifetime, now int64) ([]record, error) {
	t.ID = protocol.UUID(d.newID()).String()
	t.IssueMillis = now
	t.MaxMillis = addMillis(now, d.tokenPeriod("delegation.token.max.lifetime.ms", lifetime))
	t.ExpiryMillis = min(t.MaxMillis, addMillis(now, d.renewalPeriod(0)))
	var live, owned int64
	for other := range d.im.DelegationTokens() {
		if !other.expired(now) {
			live++
			if other.Owner == t.Owner {
				owned++
			}
		}
	}
	cfg := d.broker()
	rec := tokenRecord{*t}
	limit := cfg.Int("max.delegation.tokens")
	perUser := cfg.Int("max.delegation.tokens.per.user")
	switch {
	case len(encodeEntry(0, []record{rec})) > maxTokenBytes:
		return nil, reject(kerr.PolicyViolation, "its principals exceed %d bytes", maxTokenBytes)
	case owned >= perUser:
		return nil, reject(kerr.PolicyViolation,
			"%.100q has reached max.delegation.tokens.per.user=%d", t.Owner, perUser)
	case live >= limit:
		return nil, reject(kerr.PolicyViolation,
			"the cluster has reached max.delegation.tokens=%d", limit)
	case int64(d.im.tokens.Len()) >= limit:
		return append(d.sweepTokens(now), rec), nil
	}
	return []record{rec}, nil
}

// tokenPeriod returns the requested period. The setting is both its default and its maximum.
func (d *decider) tokenPeriod(setting string, requested int64) int64 {
	if requested <= 0 {
		requested = math.MaxInt64
	}
	return min(requested, d.static.Int(setting))
}

func (d *decider) renewalPeriod(requested int64) int64 {
	return d.tokenPeriod("delegation.token.expiry.time.ms", requested)
}

// addMillis returns now+period without overflow.
func addMillis(now, period int64) int64 { return now + min(period, math.MaxInt64-now) }

// Renew handles a RenewDelegationToken request.
func (c TokenClient) Renew(
	ctx context.Context, req *kmsg.RenewDelegationTokenRequest,
) *kmsg.RenewDelegationTokenResponse {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	period := req.RenewTimeMillis
	renew := func(d *decider, t *DelegationToken, now int64) ([]record, error) {
		if t.expired(now) {
			return nil, kerr.DelegationTokenExpired
		}
		return t.expireAfter(c.Principal, d.renewalPeriod(period), now)
	}
	resp.ExpiryTimestamp, resp.ErrorCode = c.change(ctx, req.HMAC, renew)
	return resp
}

// Expire handles an ExpireDelegationToken request.
func (c TokenClient) Expire(
	ctx context.Context, req *kmsg.ExpireDelegationTokenRequest,
) *kmsg.ExpireDelegationTokenResponse {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	period := req.ExpiryPeriodMillis
	expire := func(_ *decider, t *DelegationToken, now int64) ([]record, error) {
		return t.expireAfter(c.Principal, period, now)
	}
	resp.ExpiryTimestamp, resp.ErrorCode = c.change(ctx, req.HMAC, expire)
	return resp
}

// expireAfter sets the expiry of t, which must be a copy. A negative period removes the token.
func (t *DelegationToken) expireAfter(principal string, period, now int64) ([]record, error) {
	switch {
	case principal != t.Owner && !slices.Contains(t.Renewers, principal):
		return nil, kerr.DelegationTokenOwnerMismatch
	case period < 0:
		t.ExpiryMillis = now
		return []record{removeTokenRecord{t.ID}}, nil
	case t.expired(now):
		return nil, kerr.DelegationTokenExpired
	}
	t.ExpiryMillis = min(t.MaxMillis, addMillis(now, period))
	return []record{tokenRecord{*t}}, nil
}

// change calls decide with a copy of the token that has the given HMAC, and returns its new expiry.
func (c TokenClient) change(
	ctx context.Context, mac []byte,
	decide func(d *decider, t *DelegationToken, now int64) ([]record, error),
) (expiry int64, code int16) {
	secret := c.secret()
	switch {
	case !c.permitted():
		return -1, kerr.DelegationTokenRequestNotAllowed.Code
	case secret == "":
		return 0, kerr.DelegationTokenAuthDisabled.Code
	}
	// The search hashes every id, so it stays off the controller's goroutine.
	for found := range c.Controller.Image().DelegationTokens() {
		if !hmac.Equal(mac, security.TokenHMAC(secret, found.ID)) {
			continue
		}
		var t DelegationToken
		err := c.Controller.proposeOrReject(ctx, func(d *decider) ([]record, error) {
			current := d.im.DelegationToken(found.ID)
			if current == nil {
				return nil, kerr.DelegationTokenNotFound
			}
			t = *current
			return decide(d, &t, c.Controller.options.Clock.Now().UnixMilli())
		})
		code, _ = codeAndMessage(err)
		if err != nil {
			return 0, code
		}
		return t.ExpiryMillis, 0
	}
	return 0, kerr.DelegationTokenNotFound.Code
}

// Describe handles a DescribeDelegationToken request.
func (c TokenClient) Describe(
	req *kmsg.DescribeDelegationTokenRequest,
) *kmsg.DescribeDelegationTokenResponse {
	resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	secret := c.secret()
	switch {
	case !c.permitted():
		resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
		return resp
	case secret == "":
		resp.ErrorCode = kerr.DelegationTokenAuthDisabled.Code
		return resp
	}
	owners := map[string]bool{}
	for _, o := range req.Owners {
		owners[o.PrincipalType+":"+o.PrincipalName] = true
	}
	requested := func(principal string) bool { return req.Owners == nil || owners[principal] }
	for t := range c.Controller.Image().DelegationTokens() {
		if t.involves(requested) && c.maySee(t) {
			resp.TokenDetails = append(resp.TokenDetails, t.describe(secret))
		}
	}
	return resp
}

func (c TokenClient) maySee(t *DelegationToken) bool {
	token := security.Resource{Type: kmsg.ACLResourceTypeDelegationToken, Name: t.ID}
	return t.involves(func(principal string) bool { return principal == c.Principal }) ||
		c.Authorized(kmsg.ACLOperationDescribe, token) ||
		c.Authorized(kmsg.ACLOperationDescribeTokens, t.ownerResource())
}

// involves reports whether the owner, the requester or a renewer matches.
func (t *DelegationToken) involves(match func(principal string) bool) bool {
	return match(t.Owner) || match(t.Requester) || slices.ContainsFunc(t.Renewers, match)
}

func (t *DelegationToken) ownerResource() security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeUser, Name: t.Owner}
}

func (t *DelegationToken) describe(secret string) kmsg.DescribeDelegationTokenResponseTokenDetail {
	d := kmsg.DescribeDelegationTokenResponseTokenDetail{
		TokenID: t.ID, HMAC: security.TokenHMAC(secret, t.ID),
		IssueTimestamp: t.IssueMillis, ExpiryTimestamp: t.ExpiryMillis, MaxTimestamp: t.MaxMillis,
		Renewers: make([]kmsg.DescribeDelegationTokenResponseTokenDetailRenewer, len(t.Renewers)),
	}
	d.PrincipalType, d.PrincipalName = splitPrincipal(t.Owner)
	d.TokenRequesterPrincipalType, d.TokenRequesterPrincipalName = splitPrincipal(t.Requester)
	for i, renewer := range t.Renewers {
		d.Renewers[i].PrincipalType, d.Renewers[i].PrincipalName = splitPrincipal(renewer)
	}
	return d
}

func splitPrincipal(principal string) (kind, name string) {
	kind, name, _ = strings.Cut(principal, ":")
	return kind, name
}
