package sasl

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json" // case-sensitive, and refuses duplicate names
)

var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

var errScope = errors.New("the token lacks a required scope")

const (
	// maxHeaderSize leaves room for a certificate chain.
	maxHeaderSize = 16 << 10
	// maxContainers bounds the objects and arrays of unverified JSON, and so the decoder's stack.
	maxContainers = 100
)

func (v *validator) validate(ctx context.Context, token string) (Identity, error) {
	payload, err := v.payload(ctx, token)
	if err != nil {
		return Identity{}, err
	}
	var c claims
	if json.Unmarshal(payload, &c) != nil {
		return Identity{}, errors.New("the token's claims are malformed")
	}
	return v.check(c, time.Now())
}

// payload verifies the token's signature and returns what is signed.
func (v *validator) payload(ctx context.Context, token string) ([]byte, error) {
	parts := strings.SplitN(token, ".", 4)
	header, ok := decodePart(parts[0])
	if !ok || len(parts) != 3 || len(header) > maxHeaderSize {
		return nil, errors.New("the token is not a JWT")
	}
	if v.keys != nil {
		signed, err := jose.ParseSignedCompact(token, algorithms)
		if err != nil {
			return nil, errors.New("the token is not signed with an RS, PS, ES or EdDSA algorithm")
		}
		return v.keys.verify(ctx, signed)
	}
	var fields claims
	payload, ok := decodePart(parts[1])
	if !ok || json.Unmarshal(header, &fields) != nil || fields["alg"] != "none" || parts[2] != "" {
		return nil, errors.New("the token is not an unsigned JWT, and " + jwksKey + " is not set")
	}
	return payload, nil
}

func decodePart(part string) ([]byte, bool) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(part, "="))
	containers := bytes.Count(b, []byte("{")) + bytes.Count(b, []byte("["))
	return b, err == nil && containers <= maxContainers
}

type claims map[string]any

// time returns a date. A distant date is clamped, so that the time until then fits in a Duration.
func (c claims) time(name string) (time.Time, bool) {
	seconds, ok := c[name].(float64)
	return time.UnixMilli(int64(min(max(seconds, 0), 1<<33) * 1000)), ok
}

// has reports whether a claim is the value or a list that contains it.
func (c claims) has(name, value string) bool {
	list, _ := c[name].([]any)
	return c[name] == value || slices.Contains(list, any(value))
}

func (v *validator) check(c claims, now time.Time) (Identity, error) {
	user, _ := c[v.subjectClaim].(string)
	issuer, _ := c["iss"].(string)
	addressed := slices.ContainsFunc(v.audiences, func(a string) bool { return c.has("aud", a) })
	switch {
	case strings.TrimSpace(user) == "":
		return Identity{}, fmt.Errorf("the token has no user name in claim %q", v.subjectClaim)
	case v.issuer != "" && issuer != v.issuer:
		return Identity{}, fmt.Errorf("the token's issuer is %.128q, not %q", issuer, v.issuer)
	case len(v.audiences) > 0 && !addressed:
		return Identity{}, fmt.Errorf("the token's audience is %.128q, not one of %q",
			fmt.Sprint(c["aud"]), v.audiences)
	}
	expiry, err := v.checkDates(c, now)
	if err != nil {
		return Identity{}, fmt.Errorf("the token of user %.64q %w", user, err)
	}
	granted, _ := c[v.scopeClaim].(string)
	for _, scope := range v.scopes {
		if !c.has(v.scopeClaim, scope) && !slices.Contains(strings.Fields(granted), scope) {
			return Identity{}, fmt.Errorf("user %.64q: %w: %s", user, errScope, scope)
		}
	}
	return Identity{User: user, Expiry: expiry}, nil
}

// checkDates returns the end of the session, which is after now.
func (v *validator) checkDates(c claims, now time.Time) (time.Time, error) {
	for _, name := range []string{"iat", "nbf"} {
		required := name == "iat" && v.keys != nil
		switch t, ok := c.time(name); {
		case !ok && (required || c[name] != nil):
			return time.Time{}, errors.New("has no date in claim " + name)
		case t.After(now.Add(v.skew)):
			return time.Time{}, fmt.Errorf("is not valid before %v", t.UTC())
		}
	}
	switch expiry, ok := c.time("exp"); {
	case !ok:
		return time.Time{}, errors.New("has no date in claim exp")
	case expiry.After(now):
		return expiry, nil
	case expiry.Add(v.skew).After(now):
		return expiry.Add(v.skew), nil
	default:
		return time.Time{}, fmt.Errorf("expired at %v", expiry.UTC())
	}
}
