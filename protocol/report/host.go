package report

import "time"

// KindHost describes the machine, the limits and the addresses of a node as [Host]. It takes up to
// two seconds, because it times a few fsyncs and contacts the other nodes.
const KindHost Kind = "host"

// A Host describes the environment of a node. A number that the platform does not provide is 0.
type Host struct {
	Node      int32  `json:"node"`
	ClusterID string `json:"clusterId"`
	Version   string `json:"version"`
	Name      string `json:"name"` // the host name
	Container bool   `json:"container"`

	// Began and Ended are the node's clock at the start and the end of the report.
	Began        time.Time `json:"began"`
	Ended        time.Time `json:"ended"`
	Synchronized *bool     `json:"synchronized,omitempty"` // clock sync; nil if unknown

	Listeners []HostListener `json:"listeners"` // for clients and brokers
	Links     []HostLink     `json:"links,omitempty"`
	Dirs      []HostDir      `json:"dirs"`

	// Stranded is the address of a client that has bootstrapped through the container's published
	// port, and has not connected to the advertised address.
	Stranded string `json:"stranded,omitempty"`

	MaxFiles    int64 `json:"maxFiles"`
	OpenFiles   int64 `json:"openFiles"` // including sockets
	Connections int64 `json:"connections"`

	CPUs      int     `json:"cpus"`
	CPUQuota  float64 `json:"cpuQuota"`  // of the control group, in CPUs
	Periods   int64   `json:"periods"`   // of that quota in which the group ran
	Throttled int64   `json:"throttled"` // periods in which it was used up

	MemoryBytes    int64 `json:"memoryBytes"`    // of the machine
	AvailableBytes int64 `json:"availableBytes"` // of those: free, or page cache
	LimitBytes     int64 `json:"limitBytes"`     // of the control group
	ResidentBytes  int64 `json:"residentBytes"`  // of the process, without mapped files
	SwappedBytes   int64 `json:"swappedBytes"`   // of the process
}

// A HostListener is a listener and what it advertises.
type HostListener struct {
	Name     string `json:"name"`
	Protocol string `json:"protocol"`
	Bound    string `json:"bound"` // the host that it listens on; "" for all
	Host     string `json:"host"`  // "" if each client gets the address that it has dialed
	Port     int32  `json:"port"`
	// Internal means that the listener serves the other nodes, and clients have another listener.
	Internal bool `json:"internal"`
	Resolves bool `json:"resolves"` // the node can resolve Host

	Neighbors bool `json:"neighbors,omitempty"` // other containers get the address that they dial
}

// A HostLink is the outcome of one request to another node, with the node's own login.
type HostLink struct {
	Node     int32  `json:"node"`
	Listener string `json:"listener"`
	Address  string `json:"address"`
	Error    string `json:"error,omitempty"`
}

// A HostDir is a log directory, or that of the metadata.
type HostDir struct {
	Path       string `json:"path"`
	Error      string `json:"error,omitempty"` // why it cannot be written
	FileSystem string `json:"fileSystem,omitempty"`
	Partitions int64  `json:"partitions"`
	TotalBytes int64  `json:"totalBytes"`
	FreeBytes  int64  `json:"freeBytes"`
	Inodes     int64  `json:"inodes"`
	FreeInodes int64  `json:"freeInodes"`

	// Truncated counts the directories with committed records that a replica has truncated.
	Truncated      int64  `json:"truncated,omitempty"`
	FirstTruncated string `json:"firstTruncated,omitempty"` // the name of one

	SyncMicros []int64 `json:"syncMicros"` // of each fsync of the probe, ascending
}
