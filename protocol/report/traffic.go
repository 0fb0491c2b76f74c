package report

// KindTraffic is a node's [Traffic]. It takes no name, and is cheap enough to poll.
const KindTraffic Kind = "traffic"

// Traffic holds counts since the node's start. Records and bytes are those of clients, without
// replication.
type Traffic struct {
	TimeMillis  int64 `json:"timeMs"` // on the node's clock
	Connections int   `json:"connections"`
	// BudgetTight is set if the disk budget was limiting producers at its last measurement.
	BudgetTight bool `json:"budgetTight,omitempty"`

	RecordsIn int64 `json:"recordsIn"`
	BytesIn   int64 `json:"bytesIn"`
	BytesOut  int64 `json:"bytesOut"`

	Produces      uint64 `json:"produces"`
	Fetches       uint64 `json:"fetches"`       // including those of followers and share groups
	OtherRequests uint64 `json:"otherRequests"` // except DescribeCluster, which carries reports
	ProduceErrors int64  `json:"produceErrors"` // partitions with an error in a response
	FetchErrors   int64  `json:"fetchErrors"`

	ProduceLatency []Bucket `json:"produceLatency"`

	Transactions *EndedTransactions `json:"transactions,omitempty"` // nil from v0.5.0
}

// EndedTransactions counts the transactions that a node's coordinators have completed.
type EndedTransactions struct {
	SinceMillis int64 `json:"sinceMs"` // when both were 0, on the node's clock
	Commits     int64 `json:"commits"`
	Aborts      int64 `json:"aborts"`
}

// A Bucket counts the requests that took at most Seconds.
type Bucket struct {
	Seconds float64 `json:"seconds"`
	Count   uint64  `json:"count"`
}
