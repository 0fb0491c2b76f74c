package report

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// KindManagement describes the balancer and the nodes as [Management]. Any broker has it from the
// active controller. With the name [Preview], the plan is that of a managed cluster.
const KindManagement Kind = "management"

// Preview is a name for [KindManagement].
const Preview = "preview"

// The states of a node. Each of the first three includes those before it.
const (
	NodeCordoned = "cordoned" // the node gets no new replicas
	NodeDraining = "draining" // its replicas move away
	// NodeRemoving means that the node leaves the cluster once it has no replica and is not a
	// voter.
	NodeRemoving = "removing"
	NodeJoining  = "joining" // the node has its id, and has not started yet
)

// Management is what the active controller does by itself, and what it waits for.
type Management struct {
	Clustered bool          `json:"clustered"` // a single node has none of the rest
	Managed   bool          `json:"managed"`   // balancer.enable is set
	Nodes     []ManagedNode `json:"nodes"`

	Moving       int           `json:"moving"`  // partitions
	Planned      int           `json:"planned"` // reassignments that have not started
	PlannedBytes int64         `json:"plannedBytes"`
	Moves        []PlannedMove `json:"moves"` // the first of both

	Waits       []Wait       `json:"waits"`
	Invitations []Invitation `json:"invitations"`
}

// Node returns the node with an id, or nil.
func (m *Management) Node(id int32) *ManagedNode {
	for i := range m.Nodes {
		if m.Nodes[i].ID == id {
			return &m.Nodes[i]
		}
	}
	return nil
}

// A ManagedNode is a broker or a controller.
type ManagedNode struct {
	ID       int32  `json:"id"`
	State    string `json:"state,omitempty"`
	Up       bool   `json:"up"`
	Voter    bool   `json:"voter"`
	Broker   bool   `json:"broker"`  // the node is registered as a broker
	Address  string `json:"address"` // of its controller listener, or else of a broker's first
	Replicas int    `json:"replicas"`
	Lagging  int    `json:"lagging"` // its replicas that are not in sync, apart from added ones
	Bytes    int64  `json:"bytes"`
	Capacity int64  `json:"capacity"` // of its disks; 0 if unknown
	Pace     int64  `json:"pace"`     // bytes per second to which it limits copies, or 0
	// Sole counts the partitions that should have more copies, and take no writes without this
	// node's.
	Sole int `json:"sole,omitempty"`
	// Suspect means that its disk or its network fails, although its process runs.
	Suspect bool `json:"suspect,omitempty"`
	// Holding is set while a node that leaves has tiered segments to check.
	Holding bool `json:"holding,omitempty"`
}

// A PlannedMove is a reassignment by the balancer.
type PlannedMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"`  // to copy
	Reason    string  `json:"reason"` // rebuild, drain, factor, racks, fill, spread or leaders
	Started   bool    `json:"started"`
}

// A Wait is why the controller leaves something undone.
type Wait struct {
	Node   int32  `json:"node"` // the node that the wait concerns, or -1
	Text   string `json:"text"`
	Remedy string `json:"remedy,omitempty"` // "" if the wait ends by itself
}

// String returns the text and the remedy.
func (w Wait) String() string {
	if w.Remedy == "" {
		return w.Text
	}
	return w.Text + " " + w.Remedy
}

// An Invitation lets nodes join.
type Invitation struct {
	ID      string    `json:"id"`
	Expires time.Time `json:"expires"`
	Uses    int       `json:"uses"` // the number of uses that remain
	Revoked bool      `json:"revoked,omitempty"`
	// Verifier checks the token, and cannot reproduce it. A report leaves it out.
	Verifier []byte `json:"verifier,omitempty"`
}

// The operations of a [Command] for those who may alter the cluster, besides the states of a node.
const (
	OpUncordon = "uncordon" // ends any state
	OpScale    = "scale"    // removes the nodes from Node on
	OpInvite   = "invite"
	OpRevoke   = "revoke"
	OpPromote  = "promote" // returns a Promotion; a broker handles it
	// OpBackup requests a backup, and returns the time after which it begins; a broker handles it.
	// Name may be BackupFull, BackupTakeOver or BackupCatalog.
	OpBackup = "backup"
	// OpRestore begins the restore of a topic, and returns a TopicRestore; a broker handles it.
	OpRestore = "restore"
)

// The operations that only nodes send.
const (
	OpDescribe  = "describe"  // returns KindManagement for Name
	OpAdmit     = "admit"     // returns the id for a node that joins
	OpProvision = "provision" // stores Access
	OpMirror    = "mirror"    // applies the cluster.MirrorChange in Payload
	OpBucket    = "bucket"    // applies the cluster.BucketChange in Payload
)

// A Command is a request to the active controller. It travels in an UnregisterBroker for the id -1,
// which Kafka and earlier releases reject. Repeating it has no further effect.
type Command struct {
	Op         string     `json:"op"`
	Node       int32      `json:"node"`
	Name       string     `json:"name,omitempty"` // for OpAdmit, the address of the node
	Invitation Invitation `json:"invitation,omitzero"`

	Replace    bool `json:"replace,omitempty"`    // the node may take the id of a dead one
	Controller bool `json:"controller,omitempty"` // the node can be a voter
	DryRun     bool `json:"dryRun,omitempty"`

	Access []byte `json:"access,omitempty"` // users, as cluster.Access encodes them
	// Revoke, if not empty, is a user to remove, along with the logins of an open cluster.
	Revoke string `json:"revoke,omitempty"`

	Promote Promote        `json:"promote,omitzero"`
	Restore RestoreRequest `json:"restore,omitzero"`
	Payload []byte         `json:"-"` // see PutPayload
}

const commandTag = 101

// Request returns the request for c.
func (c Command) Request() *kmsg.UnregisterBrokerRequest {
	req := &kmsg.UnregisterBrokerRequest{BrokerID: -1}
	data, _ := json.Marshal(c) // a time beyond the year 9999 makes the command malformed
	req.UnknownTags.Set(commandTag, data)
	if c.Payload != nil {
		PutPayload(&req.UnknownTags, c.Payload)
	}
	return req
}

// CommandOf returns the command of a request, or nil if it has none.
func CommandOf(req *kmsg.UnregisterBrokerRequest) (*Command, error) {
	data, ok := field(&req.UnknownTags, commandTag)
	if !ok {
		return nil, nil
	}
	if len(data) > MaxQueryBytes {
		return nil, fmt.Errorf("the command has %d bytes, the limit is %d", len(data),
			MaxQueryBytes)
	}
	c := new(Command)
	if err := json.Unmarshal(data, c); err != nil {
		return nil, fmt.Errorf("malformed command: %w", err)
	}
	return c, nil
}

// PutResult adds the result of a command to its response. Only a response with one is from a
// controller that knows commands, even if it has an error.
func PutResult(resp *kmsg.UnregisterBrokerResponse, result any) {
	data, _ := json.Marshal(result) // ids and reports always encode
	resp.UnknownTags.Set(commandTag, data)
}

// ReadResult decodes the result of a command into the value that result points to.
func ReadResult(resp *kmsg.UnregisterBrokerResponse, result any) error {
	data, ok := field(&resp.UnknownTags, commandTag)
	if !ok {
		return ErrUnsupported
	}
	return json.Unmarshal(data, result)
}
