package sasl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"oncelog/config"
)

const (
	oauthPrefix      = "sasl.oauthbearer."
	jwksKey          = oauthPrefix + "jwks.endpoint.url"
	unsecuredKey     = oauthPrefix + "allow.unsecured"
	unsecuredHandler = "oauthbearer.internals.unsecured." +
		"OAuthBearerUnsecuredValidatorCallbackHandler"
	// maxBearerMessage bounds the JSON that is parsed for an unauthenticated client.
	maxBearerMessage = 64 << 10
)

// validator is the OAUTHBEARER mechanism of a listener.
type validator struct {
	keys                     *keySet  // nil: tokens are unsigned
	issuer                   string   // empty: any
	audiences                []string // a token needs one; empty: any
	scopes                   []string // a token needs all
	subjectClaim, scopeClaim string
	skew                     time.Duration
}

func newValidator(
	cfg *config.Broker, options map[string]string, log *slog.Logger,
) (*validator, error) {
	err := cmp.Or(
		checkClass(cfg, handlerKey, unsecuredHandler,
			"oauthbearer.OAuthBearerValidatorCallbackHandler",
			"oauthbearer.secured.OAuthBearerValidatorCallbackHandler"),
		checkClass(cfg, oauthPrefix+"jwt.validator.class",
			"oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator"))
	if err != nil {
		return nil, err
	}
	v := &validator{
		issuer:       cfg.String(oauthPrefix + "expected.issuer"),
		audiences:    cfg.List(oauthPrefix + "expected.audience"),
		scopes:       cfg.List(oauthPrefix + "required.scope"),
		subjectClaim: cfg.String(oauthPrefix + "sub.claim.name"),
		scopeClaim:   cfg.String(oauthPrefix + "scope.claim.name"),
		skew:         time.Duration(cfg.Int(oauthPrefix+"clock.skew.seconds")) * time.Second,
	}
	handler := strings.TrimPrefix(cfg.String(handlerKey), javaPackage)
	unsecured := cfg.Bool(unsecuredKey) || handler == unsecuredHandler
	forbidden := cfg.IsSet(unsecuredKey) && !cfg.Bool(unsecuredKey)
	switch {
	case cfg.String(jwksKey) != "" && unsecured:
		return nil, fmt.Errorf("%s excludes unsigned tokens: remove %s or the unsecured handler "+
			"class", jwksKey, unsecuredKey)
	case cfg.String(jwksKey) != "":
		// Kafka's own login often has an unsecuredLogin option here. It does not enable unsigned
		// tokens.
		return v, v.useKeys(cfg, options, log)
	case handler != "" && handler != unsecuredHandler:
		return nil, fmt.Errorf("the class in %s needs %s", handlerKey, jwksKey)
	case !forbidden && (unsecured || len(withPrefix(options, "unsecured")) > 0):
		log.Warn("OAUTHBEARER accepts unsigned tokens, so anyone can log in as any user; set " +
			jwksKey)
		return v, v.useUnsecured(options)
	}
	return nil, fmt.Errorf("set %s, or %s=true to let anyone log in as any user",
		jwksKey, unsecuredKey)
}

func (v *validator) useKeys(cfg *config.Broker, options map[string]string, log *slog.Logger) error {
	for _, claim := range []string{"audience", "issuer"} {
		expected := oauthPrefix + "expected." + claim
		waiver := oauthPrefix + "allow.unverified." + claim
		missing := claim == "audience" && len(v.audiences) == 0 || cfg.String(expected) == ""
		if missing && !cfg.Bool(waiver) {
			return fmt.Errorf("set %s, or %s=true", expected, waiver)
		}
	}
	source, err := newEndpoint(cfg.String(jwksKey), options)
	if err == nil {
		v.keys, err = openKeySet(cfg, source, log)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", jwksKey, err)
	}
	return nil
}

func (v *validator) useUnsecured(options map[string]string) error {
	option := func(name string) string {
		return strings.TrimSpace(options["unsecuredValidator"+name])
	}
	v.subjectClaim = cmp.Or(option("PrincipalClaimName"), v.subjectClaim)
	v.scopeClaim = cmp.Or(option("ScopeClaimName"), v.scopeClaim)
	v.scopes = append(strings.Fields(option("RequiredScope")), v.scopes...)
	millis, err := strconv.ParseUint(cmp.Or(option("AllowableClockSkewMs"), "0"), 10, 31)
	if err != nil {
		return errors.New("unsecuredValidatorAllowableClockSkewMs must be a number, at least 0")
	}
	v.skew = time.Duration(millis) * time.Millisecond
	return nil
}

// login answers the initial client response of RFC 7628.
func (v *validator) login(ctx context.Context, message string) (outcome, error) {
	if len(message) > maxBearerMessage {
		return outcome{}, fmt.Errorf("the token has more than %d bytes", maxBearerMessage)
	}
	authorizationID, token, ok := parseBearer(message)
	if !ok {
		return outcome{}, errors.New("malformed OAUTHBEARER message")
	}
	identity, err := v.validate(ctx, token)
	if err != nil {
		return v.challenge(err), nil
	}
	if authorizationID != "" && authorizationID != identity.User {
		return outcome{}, &refusal{
			fmt.Sprintf("Authentication failed: Client requested an authorization id (%.256s) "+
				"that is different from the token's principal name (%.256s)",
				authorizationID, identity.User),
			errAuthorizationID.reason,
		}
	}
	return outcome{identity: identity}, nil
}

// challenge reports a bad token. The login fails when the client acknowledges the report.
func (v *validator) challenge(reason error) outcome {
	status := `{"status":"invalid_token"}`
	if errors.Is(reason, errScope) {
		status = fmt.Sprintf(`{"status":"insufficient_scope", "scope":%q}`,
			"["+strings.Join(v.scopes, ", ")+"]")
	}
	return outcome{reply: status, next: func(context.Context, string) (outcome, error) {
		return outcome{}, &refusal{status, reason.Error()}
	}}
}

// parseBearer parses n,[a=ID],^auth=Bearer TOKEN^[KEY=VALUE^]...^ where ^ is the byte 1.
func parseBearer(message string) (authorizationID, token string, ok bool) {
	message, started := strings.CutPrefix(message, "n,")
	message, ended := strings.CutSuffix(message, "\x01\x01")
	header, pairs, _ := strings.Cut(message, ",\x01")
	id, named := strings.CutPrefix(header, "a=")
	if !started || !ended || !named && header != "" {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
		key, value, _ := strings.Cut(pair, "=")
		if key == "" || value == "" || strings.Trim(key, letters) != "" {
			return "", "", false
		}
		if key == "auth" {
			scheme, rest, _ := strings.Cut(value, " ")
			if ok || !strings.EqualFold(scheme, "bearer") {
				return "", "", false
			}
			token = strings.TrimSpace(rest)
			ok = true
		}
	}
	return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(id), token, token != ""
}
