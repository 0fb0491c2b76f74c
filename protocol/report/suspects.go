package report

// KindSuspects lists as []Suspect the nodes that the active controller suspects, as far as the
// answering node has heard.
const KindSuspects Kind = "suspects"

// A Suspect is a node from which the others have taken over.
type Suspect struct {
	Node     int32  `json:"node"`
	Evidence string `json:"evidence"`
}
