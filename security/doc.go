// Package security decides whether a principal may perform an operation on a resource. It
// implements the ACL model of Kafka's StandardAuthorizer.
//
// The package is pure: it has no clock, I/O or goroutine. An [ACLSet] is immutable and part of the
// metadata image, so a decision takes no lock and allocates nothing. Its cost depends on the length
// of the names, not on the number of ACLs.
//
// authorizer.go decides, acl.go defines ACLs, and aclset.go and trie.go index them.
package security
