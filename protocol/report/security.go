package report

import "time"

// KindSecurity describes the certificates and credentials of a node as [Security].
const KindSecurity Kind = "security"

// OpPassword changes a password, and keeps the previous one valid for a while. Its payload is a
// [PasswordChange], and its result a [Salted] without a password for each of the user's mechanisms.
const OpPassword = "password"

// MaxOverlap is the longest time for which two passwords are valid.
const MaxOverlap = 366 * 24 * time.Hour

// A PasswordChange is the request of OpPassword. Without Salted, it only asks for the salts.
type PasswordChange struct {
	User          string   `json:"user"`
	OverlapMillis int64    `json:"overlapMs"`
	Salted        []Salted `json:"salted,omitempty"`
}

// Salted is SCRAM's SaltedPassword (RFC 5802), with what it is derived from.
type Salted struct {
	Mechanism  int8   `json:"mechanism"`
	Salt       []byte `json:"salt"`
	Iterations int32  `json:"iterations"`
	Password   []byte `json:"password,omitempty"`
}

// OpCheckAccess tells what a change of users and ACLs must consider, and compares passwords without
// a login. It changes nothing. Its payload is an [AccessCheck], and its result an [Access].
const OpCheckAccess = "check-access"

// An AccessCheck is the request of OpCheckAccess.
type AccessCheck struct {
	// Users has the passwords to compare. A user without any only asks for the salts.
	Users map[string][]Salted `json:"users,omitempty"`
}

// Access is the result of OpCheckAccess.
type Access struct {
	Caller  string `json:"caller"`  // the principal
	Address string `json:"address"` // of the caller, without the port

	Authorizer   bool     `json:"authorizer"` // without one, there are no ACLs
	SuperUsers   []string `json:"superUsers,omitempty"`
	AllowIfNoACL bool     `json:"allowIfNoAcl,omitempty"`
	MaxACLs      int      `json:"maxAcls"`

	Salts   map[string][]Salted `json:"salts,omitempty"`   // by user; they have no password
	Matches map[string][]int8   `json:"matches,omitempty"` // the mechanisms that have the password
	// Versions has a text for each user that changes with the password for SCRAM-SHA-512. The salt
	// does not, if the new password overlaps with the old.
	Versions map[string]string `json:"versions,omitempty"`
}

// Security is the result of KindSecurity. It holds no secret.
type Security struct {
	Node         int32         `json:"node"`
	Time         time.Time     `json:"time"` // the node's clock
	Certificates []Certificate `json:"certificates"`
	Overlaps     []Overlap     `json:"overlaps"`
	OldLogins    []OldLogin    `json:"oldLogins"`

	Policy *SecurityPolicy `json:"policy,omitempty"` // nil unless "secure" has set the node up
}

// A Certificate is one that a node presents or relies on.
type Certificate struct {
	Subject   string    `json:"subject"`
	Issuer    string    `json:"issuer"`
	Listener  string    `json:"listener,omitempty"`
	Authority bool      `json:"authority,omitempty"`
	NotBefore time.Time `json:"notBefore"`
	NotAfter  time.Time `json:"notAfter"`
}

// An Overlap is the time until which a user's previous password is valid.
type Overlap struct {
	User  string    `json:"user"`
	Until time.Time `json:"until"`
}

// An OldLogin is a client of a previous password, or of the nodes' shared one.
type OldLogin struct {
	User        string    `json:"user"`
	Address     string    `json:"address"`     // "others" beyond the first 100 of a user
	Connections int       `json:"connections"` // that are open
	Last        time.Time `json:"last"`        // its latest login
}

// A SecurityPolicy is the state of a node's credentials.
type SecurityPolicy struct {
	// Version is that of the policy in the metadata which the node has stored. It is 0 on a single
	// node, and in a cluster whose policy is still in the files of each node.
	Version   int64 `json:"version"`
	Clustered bool  `json:"clustered"`
	Shared    bool  `json:"sharedPassword"` // one password admits every node
	// KeyIsCurrent means that the node has a key of its own, and no rotation is due.
	KeyIsCurrent bool `json:"keyIsCurrent"`

	Generated bool `json:"generated"` // the node's certificate is from the cluster's authority
	// Authorities has the subjects, with the older one first during a rotation. Issuer is the
	// index of the one that signs.
	Authorities []string `json:"authorities"`
	Issuer      int      `json:"issuer"`
	Exposed     bool     `json:"authorityExposed"` // a node has left with its key
	Stolen      bool     `json:"authorityStolen"`  // the newest predates a revocation
	Recoverable bool     `json:"recoverable"`      // backups have its key, encrypted
	// Problem is why the node cannot renew its certificate or its key, or "".
	Problem string `json:"problem,omitempty"`
}
