package report

import "time"

// KindTimeout requests a [Timeout] from the coordinator of the named transactional id.
const KindTimeout Kind = "timeout"

// Timeout distinguishes an abort by timeout from an abort by the producer. Kafka's APIs do not.
type Timeout struct {
	Now time.Time `json:"now"` // the coordinator's clock
	// Last is when a transaction of the id last timed out. It is zero if none has since the
	// coordinator moved or restarted.
	Last time.Time `json:"last,omitzero"`
}
