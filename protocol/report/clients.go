package report

import (
	"slices"
	"time"
)

// KindClients lists the clients of a node as [Clients]. The query's name is a filter: one of the
// prefixes below followed by a name. "" selects all clients, but omits their partitions and lists
// only a few topics.
const KindClients Kind = "clients"

// The prefixes of a filter for KindClients.
const (
	ByKey         = "key:"         // the client with that Key
	ByID          = "id:"          // the clients with that client id
	ByTopic       = "topic:"       // the clients that use the topic or have a problem with it
	ByGroup       = "group:"       // the same for a group
	ByTransaction = "transaction:" // the same for a transactional id
)

// Clients lists the current and recent clients, most recently seen first. Topics, groups and
// transactional ids that the caller may not describe are left out.
type Clients struct {
	Now     time.Time `json:"now"` // the node's clock
	Clients []Client  `json:"clients"`
	Omitted int       `json:"omitted,omitempty"` // clients that did not fit
}

// A Client is all connections with the same principal, host, listener and client id. Names are
// truncated to 255 bytes. Lists are sorted by name, and problems by their last occurrence, latest
// first.
type Client struct {
	Key       string `json:"key"`       // a hash of the four, the same on all nodes
	Principal string `json:"principal"` // empty if no login succeeded
	Host      string `json:"host"`
	Listener  string `json:"listener"`
	ID        string `json:"clientId"`

	Library string `json:"library,omitempty"` // from ApiVersions (KIP-511)
	Version string `json:"version,omitempty"`
	IsNode  bool   `json:"isNode,omitempty"` // the client is another node of the cluster

	Open     int64     `json:"open"`   // connections
	Closed   int64     `json:"closed"` // connections
	Since    time.Time `json:"since"`
	LastSeen time.Time `json:"lastSeen"` // its last request or failed login
	BytesIn  int64     `json:"bytesIn"`
	BytesOut int64     `json:"bytesOut"`

	// Dialed is the node's address on the last connection, and Advertised lists the addresses in
	// the last Metadata response. MetadataOnly counts the closed connections that requested nothing
	// but metadata. Healthy clients have such connections too; see OnlyAsked.
	Dialed       string   `json:"dialed,omitempty"`
	Advertised   []string `json:"advertised,omitempty"`
	MetadataOnly int64    `json:"metadataOnly,omitempty"`

	APIs         []APIUse       `json:"apis,omitempty"`
	Topics       []TopicUse     `json:"topics,omitempty"`
	Partitions   []PartitionUse `json:"partitions,omitempty"`
	Groups       []NameUse      `json:"groups,omitempty"`
	Transactions []NameUse      `json:"transactions,omitempty"` // transactional ids
	Problems     []Problem      `json:"problems,omitempty"`
	Incomplete   bool           `json:"incomplete,omitempty"` // list truncated
}

// An APIUse counts a client's requests of one API.
type APIUse struct {
	Name    string    `json:"name"`    // such as "Produce"
	Version int16     `json:"version"` // of the last request
	Count   int64     `json:"count"`
	Last    time.Time `json:"last"`
}

// A TopicUse describes a client's use of an existing topic. A zero time means never.
type TopicUse struct {
	Name          string    `json:"name"`
	ProducedBytes int64     `json:"producedBytes,omitempty"` // including rejected batches
	LastProduce   time.Time `json:"lastProduce,omitzero"`
	FetchedBytes  int64     `json:"fetchedBytes,omitempty"`
	LastFetch     time.Time `json:"lastFetch,omitzero"`
	ReadCommitted bool      `json:"readCommitted,omitempty"` // in the last fetch
	Shared        bool      `json:"shared,omitempty"`        // the last fetch was a ShareFetch
	Lookup        int64     `json:"lookup,omitempty"`        // the timestamp in ListOffsets
	LastLookup    time.Time `json:"lastLookup,omitzero"`
}

// Last returns when the topic was last used.
func (t TopicUse) Last() time.Time { return later(t.LastProduce, later(t.LastFetch, t.LastLookup)) }

// Isolation returns the isolation level of the last Fetch, or "-" if there was none.
func (t TopicUse) Isolation() string {
	switch {
	case t.LastFetch.IsZero():
		return "-"
	case t.Shared:
		return "of its share group"
	case t.ReadCommitted:
		return "read_committed"
	}
	return "read_uncommitted"
}

// A PartitionUse is a client's last fetch from a partition.
type PartitionUse struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	MaxBytes  int32     `json:"maxBytes"`
	Served    int64     `json:"served,omitempty"` // responses in a row with the records at Offset
	Last      time.Time `json:"last"`
}

// A NameUse is a group or a transactional id that a client has named in a request.
type NameUse struct {
	Name string    `json:"name"`
	Last time.Time `json:"last"`
	// Sought means that the name appeared only in FindCoordinator. Admin tools send that for
	// everything they display, so a node reports such a name only if the client has done nothing
	// else there.
	Sought bool `json:"sought,omitempty"`
}

// A ProblemKind determines which fields of a Problem are set.
type ProblemKind string

// The kinds of problems, with their own fields.
const (
	Failed      ProblemKind = "error"     // Code, and Partition if it concerns one
	Denied      ProblemKind = "denied"    // Code, Operation; the cluster, unless a name is set
	Throttled   ProblemKind = "throttled" // Millis
	LoginFailed ProblemKind = "login"     // Message
	Unreadable  ProblemKind = "protocol"  // Message: why the broker closed the connection
	Oversized   ProblemKind = "oversized" // a fetched batch of Bytes exceeds the client's Limit
	Repeated    ProblemKind = "repeated"  // the records at Offset are fetched again and again
)

// A Cause identifies a problem.
type Cause struct {
	Kind            ProblemKind `json:"kind"`
	API             string      `json:"api,omitempty"`
	Code            int16       `json:"code,omitempty"`      // Kafka's error code
	Operation       string      `json:"operation,omitempty"` // of an ACL, such as "READ"
	Topic           string      `json:"topic,omitempty"`
	Group           string      `json:"group,omitempty"`
	TransactionalID string      `json:"transactionalId,omitempty"`
}

// A Problem is an error that a client encountered in the last hour. Routine errors that clients
// retry, such as NOT_LEADER_OR_FOLLOWER or REBALANCE_IN_PROGRESS, are excluded. The details
// describe the last occurrence.
type Problem struct {
	Cause
	Count int64     `json:"count"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`

	Message   string `json:"message,omitempty"`
	Partition int32  `json:"partition,omitempty"` // of Topic, in Produce and Fetch
	Offset    int64  `json:"offset,omitempty"`    // in Fetch
	Bytes     int64  `json:"bytes,omitempty"`     // of the produced or fetched batch
	Limit     int64  `json:"limit,omitempty"`
	Millis    int64  `json:"millis,omitempty"`
}

// OnlyAsked reports whether c has requested metadata and done nothing else. If that holds across
// all nodes, the client either only lists topics or cannot reach the advertised addresses.
func (c *Client) OnlyAsked() bool {
	works := func(a APIUse) bool {
		switch a.Name {
		case "ApiVersions", "Metadata", "FindCoordinator", "GetTelemetrySubscriptions":
			return false
		}
		return true
	}
	return len(c.Advertised) > 0 && !slices.ContainsFunc(c.APIs, works)
}
