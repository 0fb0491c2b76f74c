// Package credentials keeps the keys and certificates of a node that "oncelog secure" has set up.
//
// A cluster's policy is one record of its metadata, [cluster.Security]. It pins the key of each
// node (package nodekey), and has the authority's key encrypted for each voter. A node's files
// follow from the record, apart from its own keys. A single node has no record, and neither has a
// cluster of v0.5.0 before its first "secure apply". Their files are the policy.
//
//	beside the metadata
//	node.key       the node's key with its chain; it is lost with the disk, and never copied
//	node.next.key  its successor, until the record pins that
//
//	in the directory "secure"
//	cluster.json   the last record that the node has seen, with which the quorum forms; version 0
//	               is a draft that the first node has yet to commit
//	ca.pem         the authorities that clients trust
//	ca.key         the key and the certificate of the one that signs; in a cluster only on voters
//	ca.ID.key      that of the other one, during a rotation
//	broker.key     the key and the certificate for clients
//	recovery.pub   without a record, the recipient of the copies in backups
//	theft.json     on a restored node, what a revocation has marked as stolen
//
// # Replacing a node's key
//
//  1. The node writes node.next.key, and commits it as its second key.
//  2. Once it has seen and stored that record, it replaces node.key.
//  3. It commits the removal of the first key. Every connection of that key then ends.
//
// So node.key is always pinned, and a crash at any step needs no repair.
//
// # Concurrency
//
// A [Store] is safe for concurrent use, and its checks do not block. Commands use one beside the
// running node, so each file is replaced atomically. A [Keeper] has two goroutines: one stores the
// records, and one takes the steps that are due. Keeper.turn precedes Store.mu.
//
// # Files
//
// store.go has the node's keys and the record, and logins.go checks logins with them. secrets.go
// has the authorities, certificate.go the node's certificate, and backup.go their way through a
// backup, which theft.go completes. plan.go and rotation.go decide the changes of a node and of an
// operator, and keeper.go makes them.
package credentials
