package mirror

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/protocol"
	"oncelog/security/sasl"
	"oncelog/security/tlsconfig"
)

const (
	// stallTimeout is how long a connection to the source may make no progress.
	stallTimeout = 5 * time.Second
	// maxResponseBytes bounds a response of the source. Buffers grow only as data arrives.
	maxResponseBytes = 256 << 20
)

// A login is the immutable content of mirror.source.config.
type login struct {
	bootstrap []string
	clientID  string
	protocol  string
	tls       *tls.Config  // nil without TLS
	sasl      *sasl.Client // nil without SASL
}

func readLogin(path string) (l *login, err error) {
	values, err := config.ReadClientFile(path)
	if err != nil {
		return nil, err
	}
	for key, value := range values {
		values[key] = strings.TrimSpace(value)
	}
	l = &login{
		clientID: cmp.Or(values["client.id"], "oncelog-mirror"),
		protocol: strings.ToUpper(cmp.Or(values["security.protocol"], "PLAINTEXT")),
	}
	servers := strings.ReplaceAll(values["bootstrap.servers"], ",", " ")
	for address := range strings.FieldsSeq(servers) {
		if _, rest, ok := strings.Cut(address, "://"); ok {
			address = rest
		}
		_, port, _ := net.SplitHostPort(address)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return nil, fmt.Errorf("%s: bootstrap.servers has %.100q, not HOST:PORT", path, address)
		}
		l.bootstrap = append(l.bootstrap, address)
	}
	switch l.protocol {
	case "PLAINTEXT", "SASL_PLAINTEXT":
	case "SSL", "SASL_SSL":
		l.tls, err = tlsconfig.Client(values)
	default:
		err = errors.New("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
	}
	if err == nil && strings.HasPrefix(l.protocol, "SASL") {
		l.sasl, err = sasl.NewClient(values)
	}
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
	kmsg.ListGroups: {0, 4}, kmsg.OffsetFetch: {7, 7}, kmsg.ListTransactions: {0, 0},
}

// A conn is a connection to a broker of the source. It is owned by one goroutine at a time.
type conn struct {
	socket, stream net.Conn // stream may add TLS
	clientID       string
	apis           []kmsg.ApiVersionsResponseApiKey
	expiry         time.Time // shortly before the SASL session ends; zero if it does not
	failed         bool
	lastID         int32
	reuse          bool // a response is valid only until the next request
	out, frame     []byte
}

// open takes ownership of a socket and logs in on it.
func (l *login) open(ctx context.Context, socket net.Conn, address string) (*conn, error) {
	c := &conn{socket: socket, stream: socket, clientID: l.clientID}
	if l.tls != nil {
		host, _, _ := net.SplitHostPort(address)
		c.stream = tls.Client(socket, tlsconfig.ForHost(l.tls, host))
	}
	resp, err := new(kmsg.ApiVersionsRequest).RequestWith(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("it does not respond as a %s listener: %w", l.protocol, err)
	}
	c.apis = resp.ApiKeys
	if l.sasl != nil {
		start := time.Now()
		lifetime, err := l.sasl.Login(ctx, c)
		if err != nil {
			c.close()
			return nil, fmt.Errorf("the login has failed: %w", err)
		}
		if lifetime > 0 {
			c.expiry = start.Add(lifetime - lifetime/4)
		}
	}
	return c, nil
}

func (c *conn) usable() bool {
	return c != nil && !c.failed && (c.expiry.IsZero() || time.Now().Before(c.expiry))
}

func (c *conn) close() {
	if c != nil {
		c.failed = true
		_ = c.socket.Close()
	}
}

var errTooOld = errors.New("a source needs Kafka 2.8 or later")

func (c *conn) negotiate(req kmsg.Request) error {
	own, listed := versions[kmsg.Key(req.Key())]
	if !listed {
		return nil
	}
	for _, api := range c.apis {
		v := min(api.MaxVersion, own[1])
		if api.ApiKey == req.Key() && v >= max(api.MinVersion, own[0]) {
			req.SetVersion(v)
			return nil
		}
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
