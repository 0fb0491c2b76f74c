package login

import (
	"crypto/tls"
	"time"

	"oncelog/cluster"
	"oncelog/internal/credentials"
	"oncelog/network"
	"oncelog/security/sasl"
)

// A check is a credential that is valid while it returns true.
type check func() bool

func (c check) Valid() bool { return c() }

// nodeTLS answers a node that calls with this node's key, and a client as its listener does.
type nodeTLS struct {
	network.TLS
	node *credentials.Store
}

func (t nodeTLS) Config() *tls.Config {
	clients := t.TLS.Config()
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if c := t.node.ServerConfig(hello); c != nil {
			return c, nil
		}
		return clients.GetConfigForClient(hello)
	}}
}

// admitNodes lets a listener follow the policy of its cluster.
func admitNodes(l *network.Listener, node *credentials.Store) {
	l.Anonymous = check(func() bool { return node.AdmitsAnonymous(l.Controller) })
	if l.TLS == nil {
		return
	}
	l.TLS = nodeTLS{l.TLS, node}
	l.AcceptNode = func(conn *tls.Conn) (*network.Identity, error) {
		valid, err := node.Accept(conn)
		if valid == nil {
			return nil, err
		}
		return &network.Identity{
			Principal: userPrefix + cluster.NodeUser, Credential: check(valid),
		}, nil
	}
}

// identify returns the principal of a user who has proved a password or a token. The check is nil
// if nothing can end the login.
func (c *users) identify(id sasl.Identity) (principal string, valid check) {
	user := id.User
	switch {
	case c.node == nil:
	case id.Token:
		return userPrefix + user, func() bool {
			token, exists := c.Token(id.TokenID)
			return exists && time.Now().Before(token.Expiry)
		}
	case credentials.IsCommandUser(user):
		return userPrefix + cluster.NodeUser, func() bool {
			_, valid := c.node.CommandCredential(user)
			return valid
		}
	case user == cluster.NodeUser && c.node.Key() != nil:
		return userPrefix + user, c.node.AdmitsShared
	case user == cluster.AdminUser && id.StoredKey != "": // A thief must not stay connected.
		return userPrefix + user, func() bool { return c.hasPassword(user, id.StoredKey) }
	}
	return userPrefix + user, nil
}

func (c *users) hasPassword(user, storedKey string) bool {
	for _, mechanism := range []int8{cluster.ScramSHA256, cluster.ScramSHA512} {
		current, _ := c.Scram(user, mechanism)
		previous, _ := c.PreviousScram(user, mechanism)
		if storedKey == string(current.StoredKey) || storedKey == string(previous.StoredKey) {
			return true
		}
	}
	return false
}

// untilEnded returns a check that also fails after Listeners.EndSessions. valid may be nil.
func (c *users) untilEnded(valid check) check {
	round := c.round.Load()
	return func() bool { return c.round.Load() == round && (valid == nil || valid()) }
}
