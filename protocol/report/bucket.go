package report

import (
	"fmt"
	"time"
)

// KindBucket describes backups and tiered storage as [BucketStatus]. Any broker has it. With the
// name of a topic that is not tiered, it is empty.
const KindBucket Kind = "bucket"

// KindBucketCall carries the calls between the nodes that make a point; see [PutPayload].
const KindBucketCall Kind = "bucket-call"

// The names of an [OpBackup].
const (
	BackupFull     = "full"      // upload again what is not tiered
	BackupTakeOver = "take-over" // likewise, whoever has used the bucket
)

// BucketStatus is the state of a cluster's backups and tiers.
type BucketStatus struct {
	URL             string `json:"url"` // "" if there is none
	IntervalMillis  int64  `json:"intervalMs"`
	RetentionMillis int64  `json:"retentionMs"`

	LastPoint time.Time `json:"lastPoint,omitzero"`
	AgeMillis int64     `json:"ageMs"` // of LastPoint

	Running     bool      `json:"running"`         // a point is being made
	CopiedBytes int64     `json:"copiedBytes"`     // for that point
	Requested   bool      `json:"requested"`       // an OpBackup waits for its point
	Failed      time.Time `json:"failed,omitzero"` // when one was last given up

	TieredTopics  int   `json:"tieredTopics"`
	TieredBytes   int64 `json:"tieredBytes"`
	WaitingBytes  int64 `json:"waitingBytes"` // of closed segments that are not copied yet
	WaitingMillis int64 `json:"waitingMs"`

	TierSizes map[string]int64 `json:"tieredBytesByTopic,omitempty"`

	Problems []BucketProblem `json:"problems"`
}

// A BucketProblem is something that a node fails to do.
type BucketProblem struct {
	Node  int32  `json:"node"`
	Topic string `json:"topic,omitempty"`
	What  string `json:"what"`
	Why   string `json:"why"`
}

// String returns the problem as a clause.
func (p BucketProblem) String() string {
	return fmt.Sprintf("node %d %s: %s", p.Node, p.What, p.Why)
}
