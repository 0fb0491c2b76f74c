package report

import (
	"fmt"
	"time"
)

// KindBucket describes backups and tiered storage as [BucketStatus]. Any broker has it. With the
// name of a topic that is neither tiered nor being restored, it is empty.
const KindBucket Kind = "bucket"

// KindBucketCall carries the calls between the nodes that make a backup; see [PutPayload].
const KindBucketCall Kind = "bucket-call"

// The names of an [OpBackup].
const (
	BackupFull     = "full"      // upload again what is not tiered, even to another bucket
	BackupTakeOver = "take-over" // the same
	BackupCatalog  = "catalog"   // no backup: wait until the bucket has the present metadata
)

// BucketStatus is the state of a cluster's backups and tiers.
type BucketStatus struct {
	URL             string `json:"url"` // "" if there is none
	IntervalMillis  int64  `json:"intervalMs"`
	RetentionMillis int64  `json:"retentionMs"`

	LastPoint time.Time `json:"lastPoint,omitzero"`
	AgeMillis int64     `json:"ageMs"` // of LastPoint

	Running     bool      `json:"running"`         // a backup is being made
	CopiedBytes int64     `json:"copiedBytes"`     // for that backup
	Requested   bool      `json:"requested"`       // an OpBackup waits for its backup
	Failed      time.Time `json:"failed,omitzero"` // when one was last given up

	TieredTopics  int   `json:"tieredTopics"`
	TieredBytes   int64 `json:"tieredBytes"`
	WaitingBytes  int64 `json:"waitingBytes"` // of closed segments that are not copied yet
	WaitingMillis int64 `json:"waitingMs"`

	TierSizes map[string]int64 `json:"tieredBytesByTopic,omitempty"`

	Problems []BucketProblem `json:"problems"`

	// History is the directory to which the cluster writes. Histories are all of the bucket, as
	// they were last listed.
	History   string          `json:"history,omitempty"`
	Histories []BucketHistory `json:"histories,omitempty"`
	KeyID     string          `json:"keyId,omitempty"`   // of the key that encrypts
	Verified  time.Time       `json:"verified,omitzero"` // when a sample was last read back
	Held      []HeldTier      `json:"heldTiers,omitempty"`
	Kept      []KeptSegments  `json:"keptSegments,omitempty"`
	Restores  []TopicRestore  `json:"restores,omitempty"` // with the last finished ones
	// Empty means that the cluster has no topic of its own, not even one that can be undeleted.
	Empty bool `json:"empty,omitempty"`
}

// A BucketHistory is the directory of one cluster, or of one copy of a cluster.
type BucketHistory struct {
	Name       string    `json:"name"`
	Backups    int       `json:"backups"`
	LastBackup time.Time `json:"lastBackup,omitzero"`
	// RetentionMillis is the highest with which one of its catalogs was written.
	RetentionMillis int64 `json:"retentionMs,omitempty"`
	// SameCluster means that it has this cluster's id.
	SameCluster bool `json:"sameCluster,omitempty"`
}

// A HeldTier is a partition whose closed segments wait for an open transaction.
type HeldTier struct {
	Topic      string `json:"topic"`
	Partition  int32  `json:"partition"`
	Offset     int64  `json:"offset"` // of the transaction's first record
	ProducerID int64  `json:"producerId"`
	// TransactionalID is set by the client, if it may see that.
	TransactionalID string `json:"transactionalId,omitempty"`
}

// KeptSegments are those of a removed replica, which wait until their objects have been read back.
type KeptSegments struct {
	Node      int32  `json:"node"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Dir       string `json:"dir"`
}

// A BucketProblem is something that a node fails to do.
type BucketProblem struct {
	Node  int32  `json:"node"`
	Topic string `json:"topic,omitempty"`
	What  string `json:"what"`
	Why   string `json:"why"`
	// Kind is one of the constants below, or "".
	Kind string `json:"kind,omitempty"`
	// OtherBucket means that the node's bucket is not the one that the cluster has used.
	OtherBucket bool `json:"otherBucket,omitempty"`
}

// The values of BucketProblem.What.
const (
	CannotUseBucket  = "cannot use the bucket"
	CannotCatalog    = "cannot write a catalog"
	CannotBackUp     = "cannot write a backup"
	CannotCopy       = "cannot copy segments to the bucket"
	CannotConfirm    = "keeps a copied segment on its disk"
	CannotDelete     = "cannot delete old objects"
	CannotReadTier   = "cannot read tiered records"
	CannotRestore    = "cannot restore a topic"
	BackupIncomplete = "finds the last backup incomplete"
	TierIncomplete   = "finds a tier incomplete"
)

// The kinds of a BucketProblem.
const (
	BucketDown    = "down"    // a request has failed, although no object is known to be damaged
	BucketDamaged = "damaged" // an object is missing or corrupt
)

// String returns the problem as a clause.
func (p BucketProblem) String() string {
	return fmt.Sprintf("node %d %s: %s", p.Node, p.What, p.Why)
}
