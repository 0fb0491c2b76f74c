package report

import "time"

// KindGroup requests a [Group] from the coordinator of the named group.
const KindGroup Kind = "group"

// Group holds the state of a group that Kafka's APIs do not expose. Events and Expired are soft
// state: they start empty when the coordinator moves or restarts.
type Group struct {
	Now   time.Time `json:"now"`  // the coordinator's clock, which all other times use
	Type  string    `json:"type"` // "" if the group does not exist
	State string    `json:"state"`
	// Problem explains why a streams group is not ready or is shutting down.
	Problem string `json:"problem,omitempty"`

	Members []GroupMember   `json:"members,omitempty"`
	Events  []GroupEvent    `json:"events,omitempty"` // the latest ones, oldest first
	Offsets []GroupOffset   `json:"offsets,omitempty"`
	Pending []PendingOffset `json:"pending,omitempty"`
	Expired []ExpiredOffset `json:"expired,omitempty"`
}

// A Duty is the pending action that a group expects from a member.
type Duty string

// The duties of a member.
const (
	DutyJoin   Duty = "join"   // send JoinGroup
	DutySync   Duty = "sync"   // as the leader, send the assignments
	DutyRevoke Duty = "revoke" // give up partitions or tasks
	DutyReturn Duty = "return" // as a static member that has left, come back
)

// GroupMember is a member with its deadlines.
type GroupMember struct {
	ID         string   `json:"id"`
	InstanceID string   `json:"instanceId,omitempty"`
	ClientID   string   `json:"clientId"`
	Host       string   `json:"host"`
	Topics     []string `json:"topics,omitempty"` // subscribed by name; they need not exist
	Pattern    string   `json:"pattern,omitempty"`

	// Heard is the time of the last heartbeat. It and SessionEnds are zero while the member waits
	// for the coordinator's response.
	Heard       time.Time `json:"heard,omitzero"`
	SessionEnds time.Time `json:"sessionEnds,omitzero"`

	Owes  Duty      `json:"owes,omitempty"`
	Since time.Time `json:"since,omitzero"` // when the duty began
	Until time.Time `json:"until,omitzero"` // when the group stops waiting
}

// A Change is the kind of a GroupEvent.
type Change string

// The changes of membership. Each except Replaced starts a rebalance or belongs to one.
const (
	Joined         Change = "joined"
	Rejoined       Change = "rejoined" // a member started a rebalance
	Replaced       Change = "replaced" // a client took over the instance id of a static member
	Left           Change = "left"
	SessionExpired Change = "session-expired"
	TooSlow        Change = "too-slow" // removed because it missed the deadline of its Duty
)

// GroupEvent is a change of membership. Its strings may be shortened.
type GroupEvent struct {
	Time     time.Time `json:"time"`
	Change   Change    `json:"change"`
	Member   string    `json:"member"`
	ClientID string    `json:"clientId"`
	Host     string    `json:"host"`
	Reason   string    `json:"reason,omitempty"` // as sent by the client (KIP-800)
}

// GroupOffset is a committed offset with its times.
type GroupOffset struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Committed time.Time `json:"committed"`
	Moved     time.Time `json:"moved"` // the first commit of this value
}

// PendingOffset is an offset in an open transaction.
type PendingOffset struct {
	Topic      string    `json:"topic"`
	Partition  int32     `json:"partition"`
	ProducerID int64     `json:"producerId"`
	Time       time.Time `json:"time"`
}

// ExpiredOffset records that offsets of a topic were deleted after their retention time.
type ExpiredOffset struct {
	Topic string    `json:"topic"`
	Time  time.Time `json:"time"`
	// Offsets holds the lost offsets by partition. It is nil if there were too many to keep.
	Offsets map[int32]int64 `json:"offsets,omitempty"`
}
