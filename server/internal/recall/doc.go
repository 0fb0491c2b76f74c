// Package recall stops a node that runs alone at the address of a member of a cluster. Its disk is
// empty, or from before it joined, so only the other members know. They call the broker ports of
// each member that is silent in the quorum.
//
// # On the wire
//
//	caller:  | protocol.RecallMagic |   before the listener's TLS and login
//	node:    greeting   a nonce, or that it is a member, which ends the call
//	caller:  call       the cluster's id, the member's id, and a proof for each secret
//	node:    answer     whether it stops
//
// A message is | length u16 | JSON |, of at most 1 KiB. A proof is an HMAC-SHA256 of the nonce and
// both ids, so it is useless on another connection. The secrets must be too random to guess,
// because whatever listens at the address gets the proofs. An answer proves nothing, and is only
// shown to people.
//
// wire.go has the messages, callee.go the node's decision, and caller.go the members' side. A
// [Caller] has one goroutine for each address that it calls, and none otherwise.
package recall
