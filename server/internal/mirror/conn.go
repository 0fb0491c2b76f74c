package mirror

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/connection"
	"oncelog/protocol"
)

const (
	// stallTimeout is how long a connection to the source may make no progress.
	stallTimeout = 5 * time.Second
	// maxResponseBytes bounds a response of the source. Buffers grow only as data arrives.
	maxResponseBytes = 256 << 20
)

// A login is the immutable content of mirror.source.config.
type login struct {
	connection.Login
	bootstrap []string
	clientID  string
}

func readLogin(path string) (l *login, err error) {
	values, err := config.ReadClientFile(path)
	if err != nil {
		return nil, err
	}
	for key, value := range values {
		values[key] = strings.TrimSpace(value)
	}
	l = &login{clientID: cmp.Or(values["client.id"], "oncelog-mirror")}
	var invalid string
	l.bootstrap, invalid = connection.ParseServers(values["bootstrap.servers"])
	if invalid != "" {
		return nil, fmt.Errorf("%s: bootstrap.servers has %.100q, not HOST:PORT", path, invalid)
	}
	all := func(string) map[string]string { return values }
	l.Login, err = connection.ReadLogin(values["security.protocol"], all)
	if err == nil && l.bootstrap == nil {
		err = errors.New("add bootstrap.servers, with the addresses of the source")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return l, nil
}

// versions has the versions of each request whose fields this package fills and reads. All of them
// only read. Kafka 2.8 has the lowest ones, except for ListConfigResources and ListTransactions.
var versions = map[kmsg.Key][2]int16{
	kmsg.Metadata: {10, 12}, kmsg.Fetch: {12, 13}, kmsg.ListOffsets: {5, 7},
	kmsg.DescribeConfigs: {1, 4}, kmsg.ListConfigResources: {1, 1}, kmsg.DescribeACLs: {1, 3},
	kmsg.DescribeClientQuotas: {0, 1}, kmsg.DescribeUserSCRAMCredentials: {0, 0},
	kmsg.DescribeLogDirs: {1, 4},
	kmsg.ListGroups:      {0, 4}, kmsg.OffsetFetch: {7, 8}, kmsg.ListTransactions: {0, 0},
	kmsg.FindCoordinator: {3, 4}, kmsg.DescribeCluster: {0, 1}, kmsg.DescribeQuorum: {0, 2},
}

// A conn is a connection to a broker of the source. It is owned by one goroutine at a time.
type conn struct {
	dialed         time.Time
	socket, stream net.Conn // stream may add TLS
	clientID       string
	session        connection.Session
	failed         bool
	lastID         int32
	reuse          bool // a response is valid only until the next request
	out, frame     []byte
}

// open takes ownership of a socket and logs in on it.
func (l *login) open(ctx context.Context, socket net.Conn, address string) (*conn, error) {
	c := &conn{socket: socket, stream: l.Secure(socket, address), clientID: l.clientID}
	session, err := l.Greet(ctx, c, kmsg.ApiVersionsRequest{})
	if err == nil {
		c.session = session
		return c, nil
	}
	c.close()
	if session.APIs == nil {
		return nil, fmt.Errorf("it is down, or does not respond as a %s listener: %w",
			l.Protocol, err)
	}
	return nil, fmt.Errorf("the login has failed: %w", err)
}

func (c *conn) usable() bool { return c != nil && !c.failed && !c.session.Expired() }

func (c *conn) close() {
	if c != nil {
		c.failed = true
		_ = c.socket.Close()
	}
}

var errTooOld = errors.New("a source needs Kafka 2.8 or later")

func (c *conn) negotiate(req kmsg.Request) error {
	own, listed := versions[kmsg.Key(req.Key())]
	if !listed || c.session.Negotiate(req, own[0], own[1]) {
		return nil
	}
	return fmt.Errorf("it lacks version %d of %s: %w",
		own[0], kmsg.NameForKey(req.Key()), errTooOld)
}

// Request implements kmsg.Requestor. An error in the network closes the connection.
func (c *conn) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := c.negotiate(req); err != nil {
		return nil, err
	}
	disarm := context.AfterFunc(ctx, func() { _ = c.socket.Close() })
	c.lastID++
	c.out = protocol.AppendRequest(c.out[:0], c.lastID, &c.clientID, req)
	if !c.reuse {
		c.frame = nil
	}
	_ = c.socket.SetDeadline(time.Now().Add(stallTimeout)) // Write reports a closed socket
	_, err := c.stream.Write(c.out)
	resp := req.ResponseKind()
	if err == nil {
		frames := protocol.FrameReader{Max: maxResponseBytes}
		c.frame, err = frames.Read(c, c.frame)
	}
	if err == nil {
		err = protocol.ParseResponse(c.frame, resp)
	}
	if err == nil && int32(binary.BigEndian.Uint32(c.frame)) != c.lastID {
		err = errors.New("a response has the wrong correlation id")
	}
	if !disarm() {
		err = ctx.Err()
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return resp, nil
}

// Read gives each read of a response its own deadline.
func (c *conn) Read(p []byte) (int, error) {
	_ = c.socket.SetReadDeadline(time.Now().Add(stallTimeout))
	return c.stream.Read(p)
}
