package network

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	// minReauthInterval separates two re-authentications of a connection.
	minReauthInterval = time.Second

	// maxVersionRequests bounds the ApiVersions requests of a client that searches for a version.
	maxVersionRequests = 8
)

// saslSession is the state of a completed login. Times are clock times.
type saslSession struct {
	expires    time.Duration // 0 if the session does not end
	nextReauth time.Duration
}

// firstLogin serves at most one valid ApiVersions, and then a handshake and its login.
func (c *conn) firstLogin() error {
	for versionRequests := 0; ; versionRequests++ {
		x, err := c.readLoginRequest(kmsg.ApiVersions, kmsg.SASLHandshake)
		if err != nil {
			return err
		}
		key := x.request.Header.Key
		if key == kmsg.SASLHandshake.Int16() {
			return c.logIn(x.request)
		}
		if key != kmsg.ApiVersions.Int16() || versionRequests >= maxVersionRequests {
			return fmt.Errorf("%s request without a login, and this listener requires SASL; "+
				"check security.protocol", kmsg.NameForKey(key))
		}
		if x.pending.response == nil {
			c.handle(x)
		}
		if resp, ok := x.pending.response.(*kmsg.ApiVersionsResponse); ok && resp.ErrorCode == 0 {
			versionRequests = maxVersionRequests
		}
		if err := c.sendLoginResponse(x.request, x.pending.response); err != nil {
			return err
		}
	}
}

// startsReauthentication reports whether r renews a session that expires (KIP-368). The handler
// rejects any other handshake.
func (c *conn) startsReauthentication(r *Request) bool {
	req, ok := r.Body.(*kmsg.SASLHandshakeRequest)
	return ok && req.Version > 0 && c.clock.now() >= c.sasl.nextReauth
}

func (c *conn) reauthenticate(r *Request) error {
	c.sasl.nextReauth = c.clock.now() + minReauthInterval
	err := c.logIn(r)
	if err == nil {
		c.metrics.logins.WithLabelValues(c.session.Listener.Name, "renewed").Inc()
	} else if c.isDraining() {
		return errStopReading
	}
	return err
}

func (c *conn) checkExpiry() error {
	if c.clock.now() < c.sasl.expires {
		return nil
	}
	c.metrics.logins.WithLabelValues(c.session.Listener.Name, "expired").Inc()
	c.logger.Debug("session expired", "client", c.remote, "principal", c.session.Principal)
	return errStopReading
}

// logIn answers the SaslHandshake r and runs the login that follows.
func (c *conn) logIn(r *Request) error {
	sasl := c.session.Listener.SASL
	again := c.session.Mechanism != ""
	mechanism := r.Body.(*kmsg.SASLHandshakeRequest).Mechanism
	r.Body = nil // its tagged fields can take many times their size
	resp := &kmsg.SASLHandshakeResponse{SupportedMechanisms: sasl.Mechanisms}
	if !slices.Contains(sasl.Mechanisms, mechanism) {
		cause := fmt.Errorf("mechanism %.40q is not in sasl.enabled.mechanisms %v",
			mechanism, sasl.Mechanisms)
		if again {
			return c.refuse(r, nil, cause)
		}
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		return c.refuse(r, resp, cause)
	}
	if err := c.sendLoginResponse(r, resp); err != nil {
		return err
	}
	if again && mechanism != c.session.Mechanism {
		if _, err := c.frames.nextUnpooled(sasl.MaxFrameBytes); err != nil {
			return err
		}
		return c.refuse(r, nil, errors.New("re-authentication with another mechanism"))
	}
	if !again {
		c.session.Mechanism = mechanism
	}
	exchangeMessage := c.exchangeFramed
	if r.Header.Version == 0 {
		exchangeMessage = c.exchangeBare
	}
	step := c.acknowledged(sasl.Start(mechanism, again))
	for {
		id, err := exchangeMessage(step)
		if err != nil {
			return err
		}
		if id != nil {
			c.startSession(id, again)
			if c.login.LoggedIn != nil {
				c.login.LoggedIn(id.Credential, c.ip)
			}
			return c.adopt(id.Credential)
		}
	}
}

// acknowledged postpones a failure that has a reply until the client's next message. It counts the
// failure at once, because some clients hang up instead.
func (c *conn) acknowledged(step LoginStep) LoginStep {
	var failure *LoginFailure
	return func(ctx context.Context, message []byte) (reply []byte, id *Identity, _ *LoginFailure) {
		if failure == nil {
			reply, id, failure = step(ctx, message)
		}
		if failure != nil && reply != nil {
			c.noteLoginFailure(failure.Cause)
			return reply, nil, nil
		}
		return reply, id, failure
	}
}

func (c *conn) startSession(id *Identity, again bool) {
	if again {
		c.current = new(*c.current) // the waits of earlier requests still read the old one
	} else {
		c.current.Principal = id.Principal
	}
	c.current.DelegationToken = id.DelegationToken
	c.sasl.expires = 0
	if id.Lifetime > 0 {
		c.sasl.expires = c.clock.now() + id.Lifetime
	}
}

// exchangeBare answers one message that has no request header, as after SaslHandshake v0.
func (c *conn) exchangeBare(step LoginStep) (*Identity, error) {
	message, err := c.frames.nextUnpooled(c.session.Listener.SASL.MaxFrameBytes)
	if err != nil {
		return nil, err
	}
	reply, id, failure := step(c.ctx, message)
	if failure != nil {
		return nil, c.refuse(nil, nil, failure.Cause)
	}
	c.out.Begin(len(reply))
	c.out.Append(reply)
	return id, c.out.flush()
}

// exchangeFramed answers one SaslAuthenticate request.
func (c *conn) exchangeFramed(step LoginStep) (*Identity, error) {
	x, err := c.readLoginRequest(kmsg.SASLAuthenticate)
	if err != nil {
		return nil, err
	}
	r := x.request
	req, ok := r.Body.(*kmsg.SASLAuthenticateRequest)
	if !ok {
		c.noteLoginFailure(fmt.Errorf("%s request during a login", kmsg.NameForKey(r.Header.Key)))
		if r.Body != nil {
			c.sendLoginResponse(r, c.login.ErrorResponse(r.Body, kerr.IllegalSaslState.Code))
		}
		return nil, errStopReading
	}
	r.Body = nil
	reply, id, failure := step(c.ctx, req.SASLAuthBytes)
	if old := c.session.Principal; id != nil && old != "" && id.Principal != old {
		message := fmt.Sprintf("Cannot change principals during re-authentication from %s: %s",
			strings.Replace(old, ":", ".", 1), strings.Replace(id.Principal, ":", ".", 1))
		failure = &LoginFailure{message, errors.New(message)}
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if failure != nil {
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		resp.ErrorMessage = &failure.Message
		return nil, c.refuse(r, resp, failure.Cause)
	}
	resp.ErrorMessage = new("")
	resp.SASLAuthBytes = reply
	if id != nil {
		resp.SessionLifetimeMillis = id.Lifetime.Milliseconds()
	}
	return id, c.sendLoginResponse(r, resp)
}

// refuse ends the connection after the failure delay, with resp as its last response unless nil.
func (c *conn) refuse(r *Request, resp kmsg.Response, cause error) error {
	c.noteLoginFailure(cause)
	if c.preAuth != nil {
		c.preAuth.deadline.Reset(c.login.FailureDelay + c.login.Timeout)
	}
	if c.pause(c.ctx, c.login.FailureDelay) && resp != nil {
		c.sendLoginResponse(r, resp)
	}
	return errStopReading
}

// readLoginRequest reads and routes a request. It decodes an unexpected one only if it is small,
// because decoding multiplies its size.
func (c *conn) readLoginRequest(expected ...kmsg.Key) (*exchange, error) {
	data, err := c.frames.nextUnpooled(c.session.Listener.SASL.MaxFrameBytes)
	if err != nil {
		return nil, err
	}
	x := &exchange{request: c.newRequest(len(data))}
	route, body, err := c.route(x.request, data)
	switch r := x.request; {
	case err != nil:
	case route.Response != nil:
		r.Header.Version = route.Response.GetVersion()
		x.pending = Respond(route.Response)
	case len(body) <= readBufferSize || slices.Contains(expected, kmsg.Key(r.Header.Key)):
		r.Body, err = protocol.ParseRequest(r.Header, body)
		if err != nil {
			err = protocolErrorf("unreadable %s request", kmsg.NameForKey(r.Header.Key))
		}
	}
	return x, err
}

// sendLoginResponse sends resp after the responses to all earlier requests.
func (c *conn) sendLoginResponse(r *Request, resp kmsg.Response) error {
	r.Body = nil // the peer may never read
	c.unanswered.Add(1)
	if err := c.respond(&exchange{request: r, pending: Respond(resp)}); err != nil {
		return err
	}
	return c.flushIfOwner()
}
