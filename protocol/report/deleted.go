package report

import (
	"encoding/json"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// KindDeletedTopics asks for [DeletedTopics].
const KindDeletedTopics Kind = "deleted-topics"

// The commands for a deleted topic. Their requests are the payload.
const (
	OpUndelete = "undelete" // takes an UndeleteRequest, and returns an Undeletion
	OpPurge    = "purge"    // takes a PurgeRequest, and returns a Purge
)

// DeletedTopics lists the topics that can still be undeleted.
type DeletedTopics struct {
	// RetentionMillis is deleted.topic.retention.ms on the broker that answers.
	RetentionMillis int64          `json:"retentionMs"`
	Topics          []DeletedTopic `json:"topics"` // sorted by name, and then by deletion
}

// A DeletedTopic is a topic whose replicas are kept after its deletion.
type DeletedTopic struct {
	Name       string    `json:"name"`
	ID         string    `json:"id"`
	Partitions int       `json:"partitions"`
	Deleted    time.Time `json:"deleted"`
	Expires    time.Time `json:"expires"`
	Bytes      int64     `json:"bytes"`     // of one replica of each partition
	DiskBytes  int64     `json:"diskBytes"` // on all nodes that have answered
	Gaps       []Gap     `json:"gaps,omitempty"`
}

// A Gap says which records a partition would lack after an undelete.
type Gap struct {
	Partition int32  `json:"partition"`
	Text      string `json:"text"`
}

// An UndeleteRequest is the request of OpUndelete.
type UndeleteRequest struct {
	ID      string `json:"id"`
	As      string `json:"as"`                // the topic's name from now on
	Partial bool   `json:"partial,omitempty"` // gaps are accepted
	DryRun  bool   `json:"dryRun,omitempty"`
	// KeepRecords gives the topic retention.ms=-1.
	KeepRecords bool `json:"keepRecords,omitempty"`
}

// An Undeletion is the result of OpUndelete. Unless Applied is set, nothing has changed.
type Undeletion struct {
	Topic      string `json:"topic"`
	ID         string `json:"id"`
	Partitions int    `json:"partitions"`
	Bytes      int64  `json:"bytes"`
	Applied    bool   `json:"applied"`
	Gaps       []Gap  `json:"gaps,omitempty"`
	// Expired means that the topic has been deleted for longer than its retention.ms.
	Expired bool `json:"expired,omitempty"`
	// Awaited has the transactional ids whose transactions in the topic must end first. An empty
	// id stands for a transaction whose coordinator does not answer.
	Awaited []string `json:"awaited,omitempty"`
}

// A PurgeRequest is the request of OpPurge.
type PurgeRequest struct {
	ID string `json:"id"`
}

// A Purge is the result of OpPurge.
type Purge struct {
	// Remaining has the nodes that have not confirmed that their files are gone.
	Remaining []int32 `json:"remaining,omitempty"`
}

// A Deletion says whether the deletion of a topic can be undone. It has one of its fields.
type Deletion struct {
	Until time.Time `json:"until,omitzero"`
	Final string    `json:"final,omitempty"` // the reason why it cannot
}

// AskForDeletions makes the controller add a [Deletion] to each topic that req deletes.
func AskForDeletions(req *kmsg.DeleteTopicsRequest) { req.UnknownTags.Set(tag, []byte{}) }

// AsksForDeletions reports whether [AskForDeletions] was called for req.
func AsksForDeletions(req *kmsg.DeleteTopicsRequest) bool {
	_, asks := field(&req.UnknownTags, tag)
	return asks
}

// PutDeletion adds d to the result for a topic.
func PutDeletion(t *kmsg.DeleteTopicsResponseTopic, d Deletion) {
	data, _ := json.Marshal(d) // The setting's bounds keep the time below the year 9999.
	t.UnknownTags.Set(tag, data)
}

// DeletionOf returns what [PutDeletion] has added. Kafka and earlier releases add nothing.
func DeletionOf(t *kmsg.DeleteTopicsResponseTopic) (d Deletion) {
	data, _ := field(&t.UnknownTags, tag)
	if json.Unmarshal(data, &d) != nil {
		return Deletion{Final: "the controller runs Apache Kafka or an earlier release of Oncelog"}
	}
	return d
}
