package report

import "time"

// KindTimeout asks the coordinator of the named transactional id for a [Timeout].
const KindTimeout Kind = "timeout"

// Timeout tells an abort by the broker from one by the producer, which Kafka's APIs show alike.
type Timeout struct {
	Now time.Time `json:"now"` // the coordinator's clock
	// Last is when a transaction of the id last timed out. It is zero if none has since the
	// coordinator moved or restarted.
	Last time.Time `json:"last,omitzero"`
}
