package sasl

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	ksasl "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

const (
	tokenURLKey     = oauthPrefix + "token.endpoint.url"
	clientIDKey     = oauthPrefix + "client.credentials.client.id"
	clientSecretKey = oauthPrefix + "client.credentials.client.secret"
	scopeKey        = oauthPrefix + "scope"
)

// tokenSource returns the bearer token for one login.
type tokenSource func(context.Context) (string, error)

func bearerMechanism(props, options map[string]string) (ksasl.Mechanism, error) {
	source, err := newTokenSource(props, options)
	if err != nil {
		return nil, err
	}
	extensions := withPrefix(options, "extension_")
	maps.Copy(extensions, withPrefix(options, "unsecuredLoginExtension_"))
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := source(ctx)
		if err != nil {
			return oauth.Auth{}, fmt.Errorf("get an OAuth token: %w", err)
		}
		return oauth.Auth{Token: strings.TrimSpace(token), Extensions: extensions}, nil
	}), nil
}

func newTokenSource(props, options map[string]string) (tokenSource, error) {
	if props[tokenURLKey] == "" {
		return unsecuredTokens(options)
	}
	e, err := newEndpoint(strings.TrimSpace(props[tokenURLKey]), options)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", tokenURLKey, err)
	}
	if e.file != "" {
		return func(ctx context.Context) (string, error) {
			token, err := e.get(ctx)
			return string(token), err
		}, nil
	}
	id := cmp.Or(props[clientIDKey], options["clientId"], props[oauthPrefix+"client.id"])
	secret := cmp.Or(props[clientSecretKey], options["clientSecret"],
		props[oauthPrefix+"client.secret"])
	if id == "" || secret == "" {
		return nil, fmt.Errorf("%s needs %s and %s; client assertions are not supported",
			tokenURLKey, clientIDKey, clientSecretKey)
	}
	if strings.EqualFold(props[oauthPrefix+"header.urlencode"], "true") {
		id = url.QueryEscape(id)
		secret = url.QueryEscape(secret)
	}
	return clientCredentials(e, id, secret, cmp.Or(props[scopeKey], options["scope"])), nil
}

// clientCredentials uses the grant of RFC 6749, section 4.4.
func clientCredentials(e *endpoint, id, secret, scope string) tokenSource {
	form := url.Values{"grant_type": {"client_credentials"}}
	if scope != "" {
		form.Set("scope", scope)
	}
	return func(ctx context.Context) (string, error) {
		body, err := e.request(ctx, http.MethodPost, http.Header{
			"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(id+":"+secret))},
			"Content-Type":  {"application/x-www-form-urlencoded"},
		}, strings.NewReader(form.Encode()))
		if err != nil {
			return "", err
		}
		var answer struct {
			Token string `json:"access_token"`
		}
		if json.Unmarshal(body, &answer) != nil || answer.Token == "" {
			return "", errors.New("the answer has no access_token")
		}
		return answer.Token, nil
	}
}

// unsecuredTokens makes unsigned tokens from Kafka's unsecuredLogin options.
func unsecuredTokens(options map[string]string) (tokenSource, error) {
	options = withPrefix(options, "unsecuredLogin")
	fixed := claims{}
	for key, value := range options {
		switch kind, name, _ := strings.Cut(key, "Claim_"); {
		case kind == "String":
			fixed[name] = value
		case kind == "Number":
			fixed[name] = json.Number(value)
		case kind == "List" && value != "": // starts with its separator
			fixed[name] = strings.Split(value[1:], value[:1])
		}
	}
	if len(fixed) == 0 {
		return nil, errors.New("OAUTHBEARER needs " + tokenURLKey +
			", or the JAAS option unsecuredLoginStringClaim_sub")
	}
	lifetime, err := strconv.ParseInt(cmp.Or(options["LifetimeSeconds"], "3600"), 10, 32)
	if err != nil {
		return nil, errors.New("unsecuredLoginLifetimeSeconds must be a number")
	}
	return func(context.Context) (string, error) {
		c := maps.Clone(fixed)
		now := time.Now().Unix()
		c["iat"] = now
		c["exp"] = now + lifetime
		return c.unsigned()
	}, nil
}

func (c claims) unsigned() (string, error) {
	payload, err := json.Marshal(c)
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(payload) + ".", err
}
