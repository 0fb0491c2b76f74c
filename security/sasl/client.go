package sasl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	ksasl "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram" // unlike the server's library, it can send tokenauth

	"oncelog/config"
)

// Client logs in with one set of credentials. It is safe for concurrent use.
type Client struct {
	mechanism ksasl.Mechanism
	user      string
}

// NewClient takes the properties of a Java client, or librdkafka's sasl.username and sasl.password.
// The property java.security.auth.login.config names a JAAS file with a KafkaClient section.
func NewClient(props map[string]string) (*Client, error) {
	name := strings.TrimSpace(cmp.Or(props["sasl.mechanism"], props["sasl.mechanisms"]))
	if loginModules[name] == "" {
		return nil, errors.New("sasl.mechanism must be " + supported)
	}
	modules, err := loadModules(props[jaasKey], props[jaasFileKey], "KafkaClient")
	if err != nil {
		return nil, err
	}
	options := optionsFor(modules, name)
	if options == nil && len(modules) > 0 {
		options = modules[0].options // Java, too, takes a password from any module
	}
	if name == OAuthBearer {
		mechanism, err := bearerMechanism(props, options)
		if err != nil {
			return nil, err
		}
		return &Client{mechanism: mechanism}, nil
	}
	auth := scram.Auth{
		User:    cmp.Or(options["username"], props["sasl.username"]),
		Pass:    cmp.Or(options["password"], props["sasl.password"]),
		IsToken: strings.EqualFold(options["tokenauth"], "true"),
	}
	switch {
	case auth.User == "" || auth.Pass == "":
		return nil, fmt.Errorf(`%s needs %s=%s required username="NAME" password="PASSWORD";`,
			name, jaasKey, loginModules[name])
	case name == Plain:
		return &Client{plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), auth.User}, nil
	case name == ScramSHA256:
		return &Client{auth.AsSha256Mechanism(), auth.User}, nil
	}
	return &Client{auth.AsSha512Mechanism(), auth.User}, nil
}

// Mechanism returns the credentials for a franz-go client.
func (c *Client) Mechanism() ksasl.Mechanism { return c.mechanism }

// User returns the name that goes with the password, or "" if there is no password.
func (c *Client) User() string { return c.user }

// PeerProperties returns the properties with which a broker logs in at the listener of another.
func PeerProperties(cfg *config.Broker, listener, mechanism string) (map[string]string, error) {
	cfg = cfg.ForMechanism(listener, mechanism)
	options, err := serverOptions(cfg, mechanism)
	if err != nil {
		return nil, err
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`).Replace
	line := loginModules[mechanism] + " required"
	for key, value := range options {
		if !strings.HasPrefix(key, "user_") {
			line += ` "` + escape(key) + `"="` + escape(value) + `"`
		}
	}
	props := map[string]string{"sasl.mechanism": mechanism, jaasKey: line + ";"}
	for _, key := range []string{tokenURLKey, clientIDKey, clientSecretKey, scopeKey} {
		props[key] = cfg.String(key)
	}
	return props, nil
}

// Login logs in once, for a connection that need not outlive its session.
func Login(ctx context.Context, conn kmsg.Requestor, props map[string]string) error {
	c, err := NewClient(props)
	if err == nil {
		_, err = c.Login(ctx, conn)
	}
	return err
}

// Login logs in on conn, which must carry no other request meanwhile. If the lifetime is not 0, the
// caller must log in again before it ends. A refusal wraps the broker's kerr.Error.
func (c *Client) Login(
	ctx context.Context, conn kmsg.Requestor,
) (lifetime time.Duration, err error) {
	session, message, err := c.mechanism.Authenticate(ctx, "")
	if err != nil {
		return 0, err
	}
	if err := c.handshake(ctx, conn); err != nil {
		return 0, err
	}
	for done := false; !done; {
		resp, err := authenticate(ctx, conn, message)
		if err != nil {
			return 0, err
		}
		done, message, err = session.Challenge(resp.SASLAuthBytes)
		if err != nil {
			return 0, &refused{kerr.SaslAuthenticationFailed,
				"the broker's SASL answer is malformed or has a wrong signature"}
		}
		lifetime = time.Duration(min(resp.SessionLifetimeMillis, maxMillis)) * time.Millisecond
	}
	return lifetime, nil
}

// refused is a broker's error code with a more specific message.
type refused struct {
	code error
	text string
}

func (r *refused) Error() string { return r.text }
func (r *refused) Unwrap() error { return r.code }

func (c *Client) handshake(ctx context.Context, conn kmsg.Requestor) error {
	req := kmsg.SASLHandshakeRequest{Version: 1, Mechanism: c.mechanism.Name()}
	resp, err := req.RequestWith(ctx, conn)
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(resp.ErrorCode)
	switch err {
	case kerr.UnsupportedSaslMechanism:
		return &refused{err, fmt.Sprintf("Client SASL mechanism '%s' not enabled in the server, "+
			"enabled mechanisms are [%.256s]",
			req.Mechanism, strings.Join(resp.SupportedMechanisms, ", "))}
	case kerr.IllegalSaslState:
		return &refused{err, "the listener does not expect a SASL login: check security.protocol"}
	}
	return err
}

func authenticate(
	ctx context.Context, conn kmsg.Requestor, message []byte,
) (*kmsg.SASLAuthenticateResponse, error) {
	req := kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}
	resp, err := req.RequestWith(ctx, conn)
	if err != nil {
		return nil, err
	}
	err = kerr.ErrorForCode(resp.ErrorCode)
	if err != nil && resp.ErrorMessage != nil {
		err = &refused{err, fmt.Sprintf("%.1024s", *resp.ErrorMessage)}
	}
	return resp, err
}
