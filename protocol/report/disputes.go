package report

// KindDisputes lists, as []Dispute, what a node and the voters have found of copied, emptied or
// restored disks.
const KindDisputes Kind = "disputes"

// The kinds of a Dispute.
const (
	DisputeClone   = "clone"   // the copy of a running node has been refused
	DisputeFork    = "fork"    // a node has metadata that the controller lacks
	DisputeBehind  = "behind"  // no voter may lead, because each lacks metadata that a node has
	DisputeForeign = "foreign" // a node of another cluster takes this cluster's voters for its own
	DisputeAlone   = "alone"   // a standalone broker runs at the address of a node
	DisputeEmptied = "emptied" // a standalone broker has run there, and was stopped

	DisputeAbstains = "abstains" // a voter that has gone back waits for another before it votes
	DisputeOutdated = "outdated" // a node has stopped, because its disk is an old copy
)

// A Dispute is a disagreement about what the cluster is.
type Dispute struct {
	Kind   string `json:"kind"`
	Node   int32  `json:"node"`
	Text   string `json:"text"` // a clause without a full stop
	Remedy string `json:"remedy"`
	// Settled means that the other process has been told to stop, so it does no more harm.
	Settled bool `json:"settled"`
}
