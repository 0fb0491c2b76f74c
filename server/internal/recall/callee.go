package recall

import (
	"context"
	"errors"
	"net"
	"time"

	"oncelog/protocol"
)

// newFor is how long a node may have had topics, and still count as the result of a lost disk.
const newFor = time.Hour

// A Single is the state of a node that runs alone.
type Single struct {
	ClusterID string
	Secured   bool          // the node has an authorizer, or a listener with TLS or a login
	Secrets   [][]byte      // the node shares these with the cluster that it has become, if any
	UsedFor   time.Duration // how long it has had topics; zero if it has none
}

// Why a node does not stop.
var (
	errUnproven = errors.New("this node has security, and the caller has not proved that it " +
		"has grown from this node")
	errEstablished = errors.New("this node has had topics for more than an hour")
)

// objection returns why the node goes on after a call, or nil if it must stop. proven means that
// the caller has one of its secrets.
func (s *Single) objection(c *Call, proven bool) error {
	own := c.ClusterID == s.ClusterID
	switch {
	case s.Secured && !(proven && own):
		return errUnproven
	case own, s.UsedFor < newFor:
		return nil
	}
	// An operator may have given the names of an old cluster to a new broker.
	return errEstablished
}

// Answer serves a connection whose magic has been read. It returns nil unless a call has arrived.
// The node must then stop, unless there is an objection.
func (s *Single) Answer(ctx context.Context, conn net.Conn) (c *Call, objection error) {
	defer limit(ctx, conn)()
	nonce := protocol.NewUUID().String()
	c = new(Call)
	err := write(conn, greeting{Nonce: nonce})
	if err == nil {
		err = read(conn, c)
	}
	if err != nil || c.ClusterID == "" || c.NodeID < 0 {
		return nil, nil
	}
	objection = s.objection(c, c.proves(s.Secrets, nonce))
	a := answer{Stops: objection == nil}
	if objection != errUnproven {
		a.ClusterID = s.ClusterID
	}
	_ = write(conn, a) // the decision does not depend on the caller's patience
	return c, objection
}

// AnswerAsMember is like [Single.Answer], for a node that belongs to a cluster. The quorum checks
// whether that is the caller's.
func AnswerAsMember(ctx context.Context, conn net.Conn) {
	defer limit(ctx, conn)()
	_ = write(conn, greeting{Member: true}) // nothing follows
}

// limit closes conn when ctx is done or the call takes too long, unless release is called first.
func limit(ctx context.Context, conn net.Conn) (release func()) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	disarm := context.AfterFunc(ctx, func() { conn.Close() })
	return func() {
		disarm()
		cancel()
	}
}
