// Package enroll is the channel on which a new node that only has a secret talks to a member: to
// join its cluster, or to give it a security policy. It needs no certificate in advance.
//
// # On the wire
//
//	caller:  | protocol.EnrollMagic |   and then TLS 1.3, with a certificate that nobody checks
//	caller:  | id of the key, 8 | Ed25519 signature of the session, 64 |
//	node:    | verdict, 1 | HMAC-SHA256 of the session, 32 |
//	then, any number of times: | length u32 | Request, JSON | and | length u32 | reply, JSON |
//
// "The session" is keying material exported from TLS (RFC 5705). Both proofs are bound to it, so a
// relay in between fails, and the caller sends nothing else to a node that has not proved itself. A
// node stores only a verifier, from which the caller's signature cannot be made.
//
// Before the signature is checked, a node reads at most 32 KiB for at most 10 seconds from each of
// at most 64 callers, and parses nothing but TLS.
//
// token.go has the tokens and keys, and channel.go both ends of a connection. callback.go checks
// that a member can reach the new node.
package enroll
