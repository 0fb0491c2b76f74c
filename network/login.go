package network

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"strings"
	"syscall"

	"oncelog/protocol"
)

var errNotTLS = errors.New(
	"the peer speaks plaintext, and this listener requires TLS; check security.protocol")

// internalErrorAlert is Kafka's answer to plaintext on a TLS listener. Clients recognize it.
const internalErrorAlert = "\x15\x03\x03\x00\x02\x02\x50"

// authenticate runs the TLS handshake and the first SASL login, if the listener requires them. It
// logs a failure and returns errStopReading.
func (c *conn) authenticate() error {
	l := c.session.Listener
	defer c.preAuth.finish()
	ctx := c.preAuth.ctx
	disarm := context.AfterFunc(ctx, c.close)
	c.session.Principal = ""
	c.frames.conn = c.preAuth

	head, err := c.peek()
	open := l.KeepOpen && err == nil && head[0] != tlsHandshake
	switch serve := c.beforeLogin(head[:min(len(head), sizeLen)]); {
	case err != nil:
	case serve != nil:
		c.handOver(serve, &streamConn{Conn: c.socket, buffered: head[sizeLen:]})
		err = errStopReading
	case open && c.adopt(l.Anonymous) == nil:
		c.session.Principal = anonymous
	default:
		err = c.logInByListener()
	}
	if !disarm() && err != errStopReading {
		err = context.Cause(ctx)
	}
	switch {
	case err == nil:
		if open { // its first bytes are still in c.frames.conn
			c.preAuth = nil
			return nil
		}
		c.metrics.logins.WithLabelValues(l.Name, "success").Inc()
		c.watcher.LoggedIn(&c.session)
		c.preAuth = nil
		if c.tls == nil {
			c.frames.conn = c.socket
		}
		return nil
	case err != errStopReading && !peerLeft(err) && !c.isDraining():
		c.noteLoginFailure(err)
	}
	return errStopReading
}

func (c *conn) logInByListener() error {
	l := c.session.Listener
	c.credential.Store(nil)
	if l.TLS != nil {
		if err := c.handshakeTLS(); err != nil {
			return err
		}
		if l.AcceptNode != nil && c.tls.ConnectionState().NegotiatedProtocol != "" {
			return c.logInNode()
		}
	}
	if l.SASL != nil {
		return c.firstLogin()
	}
	return nil
}

var errUnknownNode = errors.New("the peer's key is not that of a node of this cluster")

// logInNode serves a stranger within the limits of a login.
func (c *conn) logInNode() error {
	c.session.Principal = ""
	id, err := c.session.Listener.AcceptNode(c.tls.Conn)
	if err != nil {
		return err
	}
	if id != nil {
		c.session.Principal = id.Principal
		return c.adopt(id.Credential)
	}
	var magic [sizeLen]byte
	if _, err := io.ReadFull(c.tls, magic[:]); err != nil {
		return err
	}
	if string(magic[:]) != protocol.StreamMagic || !c.session.Listener.Controller {
		return errUnknownNode
	}
	c.handOver(c.stream, c.tls)
	return errStopReading
}

var errWithdrawn = errors.New("the credential has been withdrawn")

// adopt stores a credential before it checks it, so that no withdrawal can miss the connection.
func (c *conn) adopt(credential Credential) error {
	if credential == nil {
		c.credential.Store(nil)
		return nil
	}
	c.credential.Store(&credential)
	if !credential.Valid() {
		return errWithdrawn
	}
	return nil
}

// CloseWithdrawn closes the connections whose credentials are no longer valid.
func (s *Service) CloseWithdrawn() {
	for _, c := range s.conns.all() {
		if credential := c.credential.Load(); credential != nil && !(*credential).Valid() {
			c.close()
		}
	}
}

// Credentials yields the credentials of the open connections, each with the client's address.
func (s *Service) Credentials() iter.Seq2[Credential, string] {
	return func(yield func(Credential, string) bool) {
		for _, c := range s.conns.all() {
			if credential := c.credential.Load(); credential != nil && !yield(*credential, c.ip) {
				return
			}
		}
	}
}

// tlsHandshake is the first byte of a TLS connection. As a frame it would mean 352 MiB.
const tlsHandshake = 0x16

// maxPeekBytes holds the first message of a client, so that the peek costs no further read.
const maxPeekBytes = 2 << 10

// peek returns at least the first sizeLen bytes of a connection, which tell its protocol. Later
// reads of c.preAuth return them again.
func (c *conn) peek() (string, error) {
	n, err := io.ReadAtLeast(c.socket, c.frames.in[:maxPeekBytes], sizeLen)
	if err != nil {
		return "", err
	}
	head := string(c.frames.in[:n])
	c.preAuth.Conn = &streamConn{Conn: c.socket, buffered: head}
	return head, nil
}

// peerLeft reports whether err is a plain disconnect, as a port probe causes.
func peerLeft(err error) bool {
	return err == io.EOF || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, syscall.EPIPE) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, context.Canceled)
}

func (c *conn) handshakeTLS() error {
	l := c.session.Listener
	secured := newBatchingConn(c.preAuth, l.TLS.Config())
	err := c.preAuth.runHandshake(secured.Handshake)
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && header.Conn != nil {
		io.WriteString(c.socket, internalErrorAlert)
		err = errNotTLS
	} else if err != nil && (peerLeft(err) || c.ctx.Err() != nil || c.isDraining()) {
		return err
	} else if err != nil {
		err = fmt.Errorf("TLS handshake: %w", err)
	} else if l.SASL == nil {
		c.session.Principal, err = l.TLS.Principal(secured.ConnectionState())
	}
	if err != nil {
		return c.refuse(nil, nil, err)
	}
	c.tls = secured
	c.frames.conn = secured
	c.out.socket = secured
	c.out.raw = nil
	return nil
}

// maxReasonBytes bounds a logged reason, which may quote the peer.
const maxReasonBytes = 512

// noteLoginFailure counts a connection once, and logs one a minute for each source and listener.
func (c *conn) noteLoginFailure(err error) {
	if c.failed {
		return
	}
	c.failed = true
	listener := c.session.Listener.Name
	reason := err.Error()
	c.metrics.logins.WithLabelValues(listener, "failure").Inc()
	c.watcher.LoginFailed(reason)
	c.logger.Log(c.shared.ctx, c.loginLimiter.Level(c.source(), listener),
		"authentication failed",
		"listener", listener, "client", c.remote,
		"reason", strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], ""))
}
