// Package assignor computes the target assignments of groups that the broker assigns: Range and
// Uniform for consumer groups (KIP-848), Simple for share groups (KIP-932) and Sticky for streams
// groups (KIP-1071).
//
// Every assignor is a pure function. It does not change its input, its result is parallel to the
// members, and no result depends on the order of a Go map. A result may share memory with the
// input and with other members' results, so nobody may change either.
package assignor
