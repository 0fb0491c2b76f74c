// Package nodekey is the login between the nodes of a secured cluster: TLS 1.3 in which both ends
// present a key that the metadata pins. No authority, name or date is checked, so neither an
// expired certificate nor a wrong clock can split a cluster.
//
// # Nodes that were away
//
// A node's copy of the pins may be old. So a key that is not the cluster's first carries a chain of
// X.509 certificates. In each, a key that was pinned says in which version of the pins its
// successor or a joining node was pinned too; that version is the serial number. [Pins.Admit]
// follows the chain up to the first key that it knows. The key before that one must be from a later
// version, because otherwise it has been withdrawn.
//
// # On the wire
//
//	caller:  | TLS 1.3 with the application protocol "oncelog-node", and a client certificate |
//	callee:  | verdict, 1: 1 if it admits the caller's key, otherwise 0 |
//
// Kafka's protocol or a stream follows, without SASL. A caller that is not admitted may only ask
// the quorum whether it has been removed, or has gone back in time. A callee that is not
// admitted is only told so.
//
// key.go has the keys and chains, handshake.go both ends of a connection, and seal.go encrypts
// secrets for a key. All types are immutable.
package nodekey
