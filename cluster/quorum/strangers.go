package quorum

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"slices"

	"oncelog/protocol"
)

// A disk that is put back may have a key which its cluster has replaced since. The other nodes take
// nothing from such a stranger. It must still learn what they have applied, or it would lead
// without that (history.go). It can trust them, because their keys descend from those that it
// knows. A disk from before the keys trusts a secret that it shares with them, and one from before
// the cluster was secured trusts everyone.

// ErrUnknownKey denies a caller whose key is not that of a node. Unlike other denials, it lets the
// caller learn that it has been removed or has gone back in time.
var ErrUnknownKey = errors.New(`the cluster does not know this node's key: if this node is a ` +
	`member, run "oncelog join" on it with a new token, which keeps its data`)

// A Stranger is a connection to a peer whose key is not that of a node. Options.Dial may return
// one.
type Stranger struct {
	net.Conn
	Why error
}

// tellStranger returns the reason why the call has failed.
func (m *Member) tellStranger(ctx context.Context, s Stranger) error {
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	own := m.status()
	h := hello{Version: handshakeVersion, To: anyNode, Stranger: true, From: status{
		identity: identity{NodeID: own.NodeID}, Applied: own.Applied, GivenUp: own.GivenUp,
	}}
	h.Proofs = m.proofsOf(own.Applied)
	if _, err := s.Write(appendMessage([]byte(protocol.StreamMagic), h)); err == nil {
		_ = readMessage(s, new(status)) // A close could discard the hello before it is read.
	}
	return s.Why
}

// proofsOf needs no nonce, because an applied entry stays applied.
func (m *Member) proofsOf(e entryID) (proofs [][]byte) {
	if m.opts.Secrets == nil {
		return nil
	}
	for _, secret := range m.opts.Secrets() {
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "applied %d %d %d %d", e.Term, e.Index, e.Sum, e.Began)
		proofs = append(proofs, mac.Sum(nil))
	}
	return proofs
}

// isProven is false on a node with keys, because a removed node keeps the secrets.
func (m *Member) isProven(h *hello) bool {
	if m.opts.Keyless == nil || !m.opts.Keyless() {
		return false
	}
	return slices.ContainsFunc(m.proofsOf(h.From.Applied), func(own []byte) bool {
		return slices.ContainsFunc(h.Proofs, func(p []byte) bool { return hmac.Equal(p, own) })
	})
}

// mayRefuse reports whether a dial has reached a node that may not know this one's login. Such a
// node calls by itself within startWait.
func mayRefuse(err error) bool {
	op, isNetwork := errors.AsType[*net.OpError](err)
	return err != nil && !IsRefusal(err) && !(isNetwork && op.Op == "dial")
}

// denyStranger tells more only to the disk of a member.
func (m *Member) denyStranger(h *hello, own *status) status {
	denied := denial(ErrUnknownKey)
	if known, ok := m.config().node(h.From.NodeID); ok && known.directory == h.From.Directory {
		denied.NodeID = own.NodeID
		denied.Applied = own.Applied
	}
	return denied
}

// noteStranger takes the status of a node to which this one is a stranger.
func (m *Member) noteStranger(s *status) {
	if s.NodeID < 0 || m.memory.get().Drill || !m.lacks(s.Applied) {
		return
	}
	g := &gap{Holder: s.NodeID, Entry: s.Applied, Forked: m.Leader() == m.self.NodeID}
	m.memory.noteGap(g)
	err := m.memory.store() // The next call repeats it.
	m.notify()
	if g.Forked {
		m.fail(errors.Join(errors.New(g.advice()), err))
	}
}
