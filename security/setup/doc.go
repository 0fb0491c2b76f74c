// Package setup secures a broker with one command, and manages its users and their rights.
//
// The security policy is in the directory "secure" beside the metadata. It moves with the data and
// is applied after all other settings, so no file, variable or flag opens the broker again.
//
//	policy.json       the flags of "secure"; see Policy
//	ca.pem, ca.key    the authority; ca.key may be kept elsewhere between renewals
//	trust.pem         the user's own authority, without a key and in the form that clients read
//	broker.key        the broker's key and certificate, in one file so that they change together
//	admin.password    the password of the super user
//	admin.pending     a password that the next start writes to the metadata
//	admin.properties  admin's settings for Java; admin.conf, for librdkafka
//	node.password     the password that all nodes share, until it is retired
//	recall.secret     with which a cluster stops a backup of its first node
//	closing           exists while some node of the cluster may still be open
//	running.json      the addresses and settings of the last start
//	refusal.txt       why the broker did not restart in place
//	clients.json      who has used the open listeners
//
// Package credentials has the other files with keys, and the policy that a cluster has in its
// metadata.
//
// A new policy directory is written to ".secure.new". The commit point is the rename of that
// directory. Later changes replace single files, policy.json last. A new admin password is written
// to admin.pending, then to the metadata, and then renamed; a start repeats the last two steps.
// Nothing but a start changes the listeners, so every command is safe beside a running broker.
//
// A Node is owned by one goroutine. A Census is safe for concurrent use and writes from a timer. It
// acquires Census.writing before Census.mu.
//
// node.go and policy.go load and save the policy, and certificate.go issues certificates. start.go
// and handover.go apply the policy at a start or a restart in place. rule.go, rights.go and
// entries.go manage users and ACLs, and census.go records the clients of open listeners.
// member.go loads what package member defines, and join.go writes it with what grant.go sends.
// roll.go secures a cluster in the stages of cluster.go, and rotate.go changes its policy. Both
// reach the nodes through caller.go and callee.go.
// refused.go keeps a former member from starting alone, and lets it join again.
package setup
