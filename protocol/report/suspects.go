package report

// KindSuspects lists, as []Suspect, the nodes that the active controller suspects of a fault. Other
// nodes return the last list that they received.
const KindSuspects Kind = "suspects"

// A Suspect is a node whose partitions have failed over because it appears to be faulty.
type Suspect struct {
	Node     int32  `json:"node"`
	Evidence string `json:"evidence"`
}
