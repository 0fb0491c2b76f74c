package enroll

import (
	"context"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/protocol"
)

const (
	maxStrangers     = 64
	maxStrangerBytes = 32 << 10
	proofTimeout     = 10 * time.Second
	sessionTimeout   = time.Minute
	maxMessageBytes  = 1 << 20
)

// The errors of [Connect] for a node that has answered. Nothing proves that they are from a node.
var (
	ErrUnknown  = errors.New("it does not know the token")
	ErrStarting = errors.New("it is still starting")
	errImpostor = errors.New("it cannot prove that it knows the token")
)

// The verdicts of a node.
const (
	accepted = iota
	unknown
	starting
)

// A Request asks a node for something. The fields after Op belong to OpJoin, except for Payload.
type Request struct {
	Op string `json:"op"`

	Node       int32 `json:"node"` // the id that it needs, or -1
	Replace    bool  `json:"replace,omitempty"`
	Controller bool  `json:"controller,omitempty"`
	// Addresses are those of its listeners. Each answers a CallBack with Nonce.
	Addresses []string `json:"addresses,omitempty"`
	Nonce     string   `json:"nonce,omitempty"`
	// Key is the public parts of the node's own key. With Rekey, the node is a member already.
	Key       json.RawMessage `json:"key,omitempty"`
	Rekey     bool            `json:"rekey,omitempty"`
	Directory [16]byte        `json:"directory,omitzero"` // by which the quorum knows that member

	Payload []byte `json:"payload,omitempty"`
}

// The operations.
const (
	OpLayout = "layout" // returns the listeners and settings that a new node needs
	OpJoin   = "join"   // returns an id, the addresses of the voters and the secrets
	OpNodes  = "nodes"  // returns the nodes of the cluster
	OpSecure = "secure" // applies a security policy, and returns the node's state
	OpReport = "report" // returns the node's report on its credentials
)

// A Response is the result of a Request.
type Response struct {
	Node      int32    `json:"node"`
	ClusterID string   `json:"clusterId"`
	Voters    []string `json:"voters,omitempty"`
	Payload   []byte   `json:"payload,omitempty"`
	// Record and Chain answer OpJoin if the cluster has pinned the node's key.
	Record json.RawMessage `json:"record,omitempty"`
	Chain  [][]byte        `json:"chain,omitempty"`
	// Bucket answers OpLayout. It is nil if the cluster has no bucket, or the node runs v0.5.0.
	Bucket *Bucket `json:"bucket,omitempty"`
	// Settings answer OpLayout, and BucketSecrets OpJoin; see package shared.
	Settings      map[string]string `json:"settings,omitempty"`
	BucketSecrets []byte            `json:"bucketSecrets,omitempty"`
}

// A Bucket says how a new node recognizes the cluster's bucket. It travels without a secret.
type Bucket struct {
	Dir   string `json:"dir,omitempty"`   // of the cluster; "" if it has written nothing yet
	KeyID string `json:"keyId,omitempty"` // of the key that encrypts the uploads, or ""
	// HasSecrets means that the admission brings a login or keys. The new node then sets Secrets.
	HasSecrets bool   `json:"hasSecrets,omitempty"`
	Secrets    []byte `json:"-"`
}

type reply struct {
	Response
	Refusal string `json:"refusal,omitempty"`
}

// A Refusal is the error of a node that has proved itself.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func sessionOf(conn *tls.Conn) ([]byte, error) {
	state := conn.ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-oncelog-enroll", nil, sha256.Size)
}

// A Client is a connection on which both ends have proved a key. It is owned by one goroutine.
type Client struct{ conn *tls.Conn }

// NewClient takes ownership of a connection on which both ends have logged in as nodes.
func NewClient(conn *tls.Conn) (*Client, error) {
	if _, err := io.WriteString(conn, protocol.EnrollMagic); err != nil {
		conn.NetConn().Close()
		return nil, err
	}
	return &Client{conn}, nil
}

// Connect takes ownership of a connection to a node. ctx covers only the call.
func Connect(ctx context.Context, socket net.Conn, key Key) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	disarm := context.AfterFunc(ctx, func() { socket.Close() })
	// The proofs take the place of the certificate's check.
	conn := tls.Client(socket, &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true})
	_, err := io.WriteString(socket, protocol.EnrollMagic)
	if err == nil {
		err = conn.Handshake()
		if err != nil {
			err = fmt.Errorf("it is no node of this release: %w", err)
		} else {
			err = prove(conn, key)
		}
	}
	if !disarm() {
		err = errors.New("it does not answer")
	}
	if err != nil {
		socket.Close()
		return nil, err
	}
	return &Client{conn}, nil
}

func prove(conn *tls.Conn, key Key) error {
	session, err := sessionOf(conn)
	if err == nil {
		_, err = conn.Write(append([]byte(key.Verifier.ID()), ed25519.Sign(key.signer, session)...))
	}
	var answer [1 + sha256.Size]byte
	if err == nil {
		_, err = io.ReadFull(conn, answer[:])
	}
	switch {
	case err != nil:
		return err
	case answer[0] == unknown:
		return ErrUnknown
	case answer[0] == starting:
		return ErrStarting
	case !hmac.Equal(answer[1:], mac(key.Verifier[ed25519.PublicKeySize:], session)):
		return errImpostor
	}
	return nil
}

// Call sends a request. After an error other than a Refusal, the client is unusable.
func (c *Client) Call(ctx context.Context, req Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, c.Close)()
	var r reply
	err := write(c.conn, req)
	if err == nil {
		err = read(c.conn, &r)
	}
	if err == nil && r.Refusal != "" {
		err = Refusal(r.Refusal)
	}
	return r.Response, err
}

// LocalAddr returns the address from which this machine reaches the node.
func (c *Client) LocalAddr() net.Addr { return c.conn.LocalAddr() }

// Close closes the connection.
func (c *Client) Close() { c.conn.NetConn().Close() }

func write(w io.Writer, message any) error {
	data, err := json.Marshal(message)
	if err == nil {
		_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...))
	}
	return err
}

func read(r io.Reader, message any) error {
	var header [4]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(header[:])
	if size > maxMessageBytes {
		return fmt.Errorf("a message has %d bytes, the limit is %d", size, maxMessageBytes)
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(r, data); err != nil {
		return err
	}
	return json.Unmarshal(data, message)
}

// A Server is a node's end of the channel. It is safe for concurrent use.
type Server struct {
	// Lookup returns the verifier with an id, or ErrUnknown or ErrStarting. It must not block.
	Lookup func(id string) (Verifier, error)
	// Handle serves a caller that has proved the key with an id. It gets the text of an error.
	Handle func(ctx context.Context, from net.Addr, id string, req *Request) (Response, error)

	strangers atomic.Int32
}

// serverConfig has a key that lasts as long as the process. It only protects the session.
var serverConfig = sync.OnceValues(func() (*tls.Config, error) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := new(x509.Certificate)
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
	}, err
})

// Serve serves a connection whose magic has been read, until it ends or ctx is done. It closes the
// connection. The error is why the caller was not accepted.
func (s *Server) Serve(ctx context.Context, socket net.Conn) error {
	return s.serve(ctx, socket, func() (net.Conn, string, error) { return s.accept(socket) })
}

// ServeNode is like Serve, for a caller that has logged in as a node. Handle gets an empty id.
func (s *Server) ServeNode(ctx context.Context, conn net.Conn) {
	_ = s.serve(ctx, conn, func() (net.Conn, string, error) { return conn, "", nil }) // always nil
}

func (s *Server) serve(
	ctx context.Context, socket net.Conn, accept func() (net.Conn, string, error),
) error {
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	conn, id, err := accept()
	for err == nil {
		var req Request
		if read(conn, &req) != nil {
			return nil
		}
		resp, refusal := s.Handle(ctx, socket.RemoteAddr(), id, &req)
		if refusal != nil {
			_ = write(conn, reply{Refusal: refusal.Error()}) // the next read fails too
		} else {
			_ = write(conn, reply{Response: resp})
		}
	}
	return err
}

func (s *Server) accept(socket net.Conn) (conn *tls.Conn, id string, err error) {
	defer s.strangers.Add(-1)
	if s.strangers.Add(1) > maxStrangers {
		return nil, "", errors.New("too many callers have not proved a token")
	}
	defer time.AfterFunc(proofTimeout, func() { socket.Close() }).Stop()
	config, err := serverConfig()
	if err != nil {
		return nil, "", err
	}
	limited := &limitedConn{socket, maxStrangerBytes}
	conn = tls.Server(limited, config)
	var proof [idLen + ed25519.SignatureSize]byte
	if _, err := io.ReadFull(conn, proof[:]); err != nil {
		return nil, "", err
	}
	id = string(proof[:idLen])
	session, _ := sessionOf(conn) // TLS 1.3 always exports
	v, err := s.Lookup(id)
	if err == nil && (len(v) != ed25519.PublicKeySize+sha256.Size ||
		!ed25519.Verify(ed25519.PublicKey(v[:ed25519.PublicKeySize]), session, proof[idLen:])) {
		err = ErrUnknown
	}
	answer := make([]byte, 1+sha256.Size)
	answer[0] = unknown
	if errors.Is(err, ErrStarting) {
		answer[0] = starting
	} else if err == nil {
		answer = append([]byte{accepted}, mac(v[ed25519.PublicKeySize:], session)...)
		limited.left = -1
	}
	_, _ = conn.Write(answer) // the next read fails too
	return conn, id, err
}

// A limitedConn fails once left bytes have been read, unless that is negative.
type limitedConn struct {
	net.Conn
	left int
}

func (c *limitedConn) Read(b []byte) (int, error) {
	if c.left < 0 {
		return c.Conn.Read(b)
	}
	if c.left == 0 {
		return 0, errors.New("the caller has sent too much without proving a token")
	}
	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}
