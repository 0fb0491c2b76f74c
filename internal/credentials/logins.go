package credentials

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"weak"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
)

// ServerConfig returns the TLS configuration for a node that calls, or nil for a client.
func (s *Store) ServerConfig(hello *tls.ClientHelloInfo) *tls.Config {
	if key := s.Key(); key != nil && s.Clustered {
		return key.ServerConfig(hello)
	}
	return nil
}

// Accept completes the login of a node. It returns nil if the caller is none, and otherwise a
// function that reports whether it still is.
func (s *Store) Accept(conn *tls.Conn) (valid func() bool, err error) {
	admitted, err := pinsOf(s.Record()).Accept(conn)
	if !admitted || err != nil {
		return nil, err
	}
	chain := conn.ConnectionState().PeerCertificates
	return func() bool { return pinsOf(s.Record()).Admit(chain) }, nil
}

// UsesKey reports whether the node logs in with its key.
func (s *Store) UsesKey() bool {
	record := s.Record()
	return record != nil && s.Key() != nil && (!record.Shared || s.Pins(record))
}

// AdmitsShared reports whether the password that all nodes share is valid.
func (s *Store) AdmitsShared() bool {
	record := s.Record()
	return s.Clustered && (record == nil || record.Shared)
}

// HasShared reports whether the node can fall back on that password.
func (s *Store) HasShared() bool { return s.AdmitsShared() && s.exists(s.path(SharedPasswordFile)) }

// AdmitsAnonymous reports whether a listener that is kept open may still admit everyone. From the
// first record on, the quorum does not.
func (s *Store) AdmitsAnonymous(controller bool) bool {
	record := s.Record()
	return record == nil || record.Open && !controller
}

// A dialed connection ends when its callee's key is withdrawn. Its owner may close it at any time.
type dialed struct {
	conn  weak.Pointer[tls.Conn]
	chain []*x509.Certificate
}

// Connect logs in at another node; see [nodekey.Key.Connect]. UsesKey must be true.
func (s *Store) Connect(ctx context.Context, socket net.Conn) (*tls.Conn, error) {
	conn, err := s.Key().Connect(ctx, socket, pinsOf(s.Record()))
	if conn == nil || err == nodekey.ErrStranger {
		return conn, err
	}
	chain := conn.ConnectionState().PeerCertificates
	s.mu.Lock()
	s.dialed = slices.DeleteFunc(s.dialed, func(d dialed) bool { return d.conn.Value() == nil })
	s.dialed = append(s.dialed, dialed{weak.Make(conn), chain})
	s.mu.Unlock()
	if !pinsOf(s.Record()).Admit(chain) { // The key was withdrawn during the handshake.
		socket.Close()
		return nil, nodekey.ErrStranger
	}
	return conn, err
}

func (s *Store) closeWithdrawn() {
	pins := pinsOf(s.Record())
	s.mu.Lock()
	all := slices.Clone(s.dialed)
	s.mu.Unlock()
	for _, d := range all {
		if conn := d.conn.Value(); conn != nil && !pins.Admit(d.chain) {
			conn.NetConn().Close()
		}
	}
}

// The commands on a node, and Kafka's tools with its admin.properties, log in with a password that
// is derived from the node's key. So that password ends with the key.

var commandUser = regexp.MustCompile(`^` + cluster.NodeUser + `-[0-9a-f]{16}$`)

// IsCommandUser reports whether a name is reserved for those logins.
func IsCommandUser(name string) bool { return commandUser.MatchString(name) }

func commandUserOf(public []byte) string { return cluster.NodeUser + "-" + nodekey.ID(public) }

// CommandLogin returns the login for the commands on this node, or empty strings.
func (s *Store) CommandLogin() (user, password string) {
	key := s.Key()
	if !s.Clustered {
		key = s.singleKey()
	}
	if key == nil || s.Clustered && !s.Pins(s.Record()) {
		return "", ""
	}
	return commandUserOf(key.Public()), key.Password()
}

// singleKey returns the key of a single node, or nil. Only a restored one has it, in the place of
// the admin's password. The command that sets that password removes the file.
func (s *Store) singleKey() *nodekey.Key {
	if !s.exists(filepath.Join(s.Home, KeyFile)) {
		return nil
	}
	return s.Key()
}

// DropSingleKey ends the login for the commands on a single node.
func (s *Store) DropSingleKey() error {
	if s.Clustered {
		return nil
	}
	return s.remove(filepath.Join(s.Home, KeyFile))
}

// CommandCredential returns the credential of such a login, if it is valid.
func (s *Store) CommandCredential(user string) (c cluster.ScramCredential, valid bool) {
	if !s.Clustered {
		key := s.singleKey()
		if key == nil || user != commandUserOf(key.Public()) {
			return c, false
		}
		return PublicParts(key).Password, true
	}
	record := s.Record()
	for i := 0; record != nil && i < len(record.Nodes); i++ {
		for _, k := range record.Nodes[i].Keys {
			if user == commandUserOf(k.Public) {
				return k.Password, true
			}
		}
	}
	return c, false
}
