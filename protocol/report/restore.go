package report

import "time"

// A RestoreRequest is the argument of [OpRestore]. Only Topic is required.
type RestoreRequest struct {
	Topic string `json:"topic"`
	As    string `json:"as,omitempty"`

	// These select the backup. The default is the last one with the topic in the cluster's history.
	At      time.Time `json:"at,omitzero"`
	Cluster string    `json:"cluster,omitempty"`
	History string    `json:"history,omitempty"`

	Configs     map[string]string `json:"configs,omitempty"` // replace those of the backup
	Partial     bool              `json:"partial,omitempty"`
	SkipOffsets int32             `json:"skipOffsets,omitempty"`
	DryRun      bool              `json:"dryRun,omitempty"`
}

// The phases of a [TopicRestore], in order. Clients can neither read nor write before the last.
const (
	RestoringOffsets = "offsets"
	RestoringRecords = "records"
	Restored         = "done"
)

// A TopicRestore is the return of one topic from a backup into the running cluster.
type TopicRestore struct {
	Topic   string   `json:"topic"`
	TopicID [16]byte `json:"topicId"`
	Phase   string   `json:"phase"`

	Backup   string    `json:"backup"` // the key of its catalog
	Time     time.Time `json:"time"`
	Source   string    `json:"sourceTopic"`
	SourceID [16]byte  `json:"sourceTopicId"`

	Partial     bool  `json:"partial,omitempty"`
	SkipOffsets int32 `json:"skipOffsets,omitempty"`

	Partitions int32 `json:"partitions"`
	Bytes      int64 `json:"bytes"`
	// Untiered means that the topic was tiered, which this cluster does not allow. Expiring means
	// that retention will soon delete records.
	Untiered bool `json:"untiered,omitempty"`
	Expiring bool `json:"expiring,omitempty"`

	Groups int    `json:"groups"` // whose offsets are restored
	Losses []Loss `json:"losses,omitempty"`

	CopiedBytes int64 `json:"copiedBytes,omitempty"` // only a status has it
}

// A Loss is a range of offsets that a partial restore lacks. It is empty if only a checksum failed.
type Loss struct {
	Partition string `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"` // exclusive
	Reason    string `json:"reason"`
	// Aborted counts the transactions that were open at From, and may have committed. They have no
	// record below AbortedFrom.
	Aborted     int   `json:"abortedTransactions,omitempty"`
	AbortedFrom int64 `json:"abortedFrom,omitempty"`
}
