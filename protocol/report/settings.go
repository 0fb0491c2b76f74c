package report

import "time"

// KindSettings describes all nodes as [Settings]. The name is "", or a setting to list even where
// it has its default. The caller also needs DESCRIBE_CONFIGS on the cluster.
const KindSettings Kind = "settings"

// The commands that a broker runs on all nodes, or on one. Their requests are the payload.
const (
	OpSettings = "settings"     // takes a SettingsChange
	OpRestart  = "restart"      // takes a Restart, and returns a RestartResult
	OpSetup    = "bucket-setup" // takes a BucketSetup, and returns a BucketTrial
)

// Settings are those of a cluster.
type Settings struct {
	Shared map[string]string `json:"shared"` // every node applies them at its start
	Nodes  []NodeSettings    `json:"nodes"`
}

// Node returns the node with an id, or nil.
func (s *Settings) Node(id int32) *NodeSettings {
	for i := range s.Nodes {
		if s.Nodes[i].Node == id {
			return &s.Nodes[i]
		}
	}
	return nil
}

// NodeSettings say how a node runs, and what a restart would change.
type NodeSettings struct {
	Node int32 `json:"node"`
	// Error is why the node has not answered. Earlier means that it runs an earlier release.
	Error   string `json:"error,omitempty"`
	Earlier bool   `json:"earlier,omitempty"`

	Broker    bool      `json:"broker"`
	Ready     bool      `json:"ready"`
	Started   time.Time `json:"started,omitzero"` // identifies the run
	Version   string    `json:"version,omitempty"`
	Installed string    `json:"installed,omitempty"` // the release that has replaced it
	Problem   string    `json:"problem,omitempty"`   // why it would not start again
	Settings  []Setting `json:"settings,omitempty"`  // those that are set, now or after a restart
}

// Pending returns the settings that a restart would change.
func (n *NodeSettings) Pending() (keys []string) {
	for _, s := range n.Settings {
		if s.Next != nil {
			keys = append(keys, s.Key)
		}
	}
	return keys
}

// NeedsRestart reports whether the node has a newer program or newer settings than it runs with.
func (n *NodeSettings) NeedsRestart() bool { return n.Installed != "" || n.Pending() != nil }

// A Setting is one key on one node. Secrets are left out.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"`
	// Default is the value of a node that does not set it. Local means that it describes a machine.
	Default string  `json:"default,omitempty"`
	Local   bool    `json:"local,omitempty"`
	Next    *string `json:"next,omitempty"` // the value after a restart, if that differs
}

// A SettingsChange changes the settings that every node applies at its start.
type SettingsChange struct {
	Set    map[string]string `json:"set,omitempty"`
	Unset  []string          `json:"unset,omitempty"`
	DryRun bool              `json:"dryRun,omitempty"`
}

// A Restart asks a node to stop, and to start its installed program.
type Restart struct {
	Node    int32     `json:"node"`
	Started time.Time `json:"started"` // a later run of the node ignores the request
	Run     string    `json:"run"`     // identifies the command, which keeps others waiting
	DryRun  bool      `json:"dryRun,omitempty"`
}

// A RestartResult says whether the node restarts.
type RestartResult struct {
	Busy bool `json:"busy,omitempty"` // it does not, because another command restarts nodes
}

// A BucketSetup gives every node a bucket.
type BucketSetup struct {
	URL string `json:"url"`
	// Secrets are JSON with a login and keys. The nodes keep those that it lacks.
	Secrets  []byte `json:"secrets,omitempty"`
	OwnLogin bool   `json:"ownLogin,omitempty"` // the nodes drop a stored login
	New      bool   `json:"new,omitempty"`      // the bucket may lack the cluster's backups
	DryRun   bool   `json:"dryRun,omitempty"`
}

// A BucketTrial lists the nodes that have written to a bucket, and read each other's objects.
type BucketTrial struct {
	Nodes        []int32 `json:"nodes"`
	CannotDelete []int32 `json:"cannotDelete,omitempty"`
	Moves        bool    `json:"moves,omitempty"` // the cluster has had another bucket
}
