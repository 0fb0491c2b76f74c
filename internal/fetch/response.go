package fetch

import (
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/log"
	"oncelog/partition"
	"oncelog/protocol"
)

// A Target holds the request parameters of one partition.
type Target struct {
	Topic              string // "" until the topic ID is resolved
	TopicID            [16]byte
	Partition          int32
	MaxBytes           int32
	Offset             int64
	LogStart           int64 // the follower's log start offset
	CurrentLeaderEpoch int32 // the leader epoch known to the client; negative matches any
	LastFetchedEpoch   int32 // the epoch of the client's last record; negative if none

	LastBatch protocol.Fingerprint // goes with LastFetchedEpoch
}

// An Entry is one partition of a fetch and its result.
type Entry struct {
	Target
	cached      *sessionPartition // nil without a session
	cursor      *cursor           // nil outside a stream
	Replica     *partition.Partition
	ErrorCode   int16
	Unresolved  bool // this node has no replica to read
	Settled     bool // a subscription need not read it again until it changes
	More        bool // a stream must read it again at once
	Redirected  bool // the consumer should read from Preferred instead (KIP-392)
	omit        bool // unchanged since the session's last response
	Preferred   int32
	Result      partition.ReadResult
	Leader      int32
	LeaderEpoch int32 // with Leader, the leader hint (KIP-951); -1 if unset
}

// Fail replaces the entry's result with an error code.
func (e *Entry) Fail(code int16) {
	e.ErrorCode = code
	e.Result = partition.ReadResult{HW: -1, LSO: -1, LogStart: -1}
}

// ReleaseRecords removes the records from the entry's result and unpins their segment file.
func (e *Entry) ReleaseRecords() {
	e.Result.Slice.Release()
	e.Result.Slice = log.Slice{}
}

// Redirect replaces the entry's records with the replica that the consumer should read from.
func (e *Entry) Redirect(replica int32) {
	r := &e.Result
	r.Slice.Release()
	*r = partition.ReadResult{
		HW: r.HW, LSO: r.LSO, LogStart: r.LogStart, LeaderEpoch: r.LeaderEpoch,
	}
	e.Redirected = true
	e.Preferred = replica
}

// ReplicaID returns the ID of the follower that sent req, or a negative number.
func ReplicaID(req *kmsg.FetchRequest) int32 {
	if req.Version >= 15 {
		return req.ReplicaState.ID
	}
	return req.ReplicaID
}

// A Response is a Fetch response whose records are still in their segment files.
type Response struct {
	kmsg.FetchResponse // Topics is unused; Entries replaces it

	Principal string // of the client; a session serves only the principal that created it
	Entries   []Entry
	Log       *slog.Logger // receives read errors during WriteBody

	session *session // nil without a session
	epoch   int32    // the session's epoch after this request
	due     bool     // see Overdue; in a stream, it is sent even without entries
	full    bool     // not incremental: every entry is sent
	head    []byte   // the encoded response without its records

	pollTimer *time.Timer // see PollTimer
}

// Results returns Entries, for callers that hold the response as an interface.
func (resp *Response) Results() []Entry { return resp.Entries }

// ReleaseRecords unpins the segment files of all results.
func (resp *Response) ReleaseRecords() {
	for i := range resp.Entries {
		resp.Entries[i].ReleaseRecords()
	}
}

// Release unpins the segment files and resets the response for reuse. It keeps the capacity of
// Entries, however large, because a session with many partitions soon polls again.
func (resp *Response) Release() {
	resp.ReleaseRecords()
	clear(resp.Entries)
	*resp = Response{Entries: resp.Entries[:0], head: resp.head}
}

// appendTargets appends the partitions of req in order. A duplicate replaces the earlier entry.
func appendTargets(entries []Entry, req *kmsg.FetchRequest) []Entry {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			target := targetOf(t, &t.Partitions[j])
			entries = append(entries, Entry{Target: target, Leader: -1, LeaderEpoch: -1})
		}
	}
	return dedupe(entries)
}

func targetOf(t *kmsg.FetchRequestTopic, p *kmsg.FetchRequestTopicPartition) Target {
	return Target{
		Topic: t.Topic, TopicID: t.TopicID, Partition: p.Partition,
		MaxBytes: p.PartitionMaxBytes, Offset: p.FetchOffset, LogStart: p.LogStartOffset,
		CurrentLeaderEpoch: p.CurrentLeaderEpoch, LastFetchedEpoch: p.LastFetchedEpoch,
		LastBatch: protocol.FingerprintIn(p),
	}
}

// dedupe keeps one entry per partition.
func dedupe(entries []Entry) []Entry {
	if len(entries) < 2 {
		return entries
	}
	// Fast path: one topic with ascending partitions.
	ascending := true
	for i := 1; i < len(entries) && ascending; i++ {
		a := &entries[i-1].Target
		b := &entries[i].Target
		ascending = a.Topic == b.Topic && a.TopicID == b.TopicID && a.Partition < b.Partition
	}
	if ascending {
		return entries
	}
	seen := make(map[sessionKey]int, len(entries))
	kept := entries[:0]
	for _, e := range entries {
		k := sessionKey{e.Topic, e.TopicID, e.Partition}
		if at, duplicate := seen[k]; duplicate {
			kept[at] = e
			continue
		}
		seen[k] = len(kept)
		kept = append(kept, e)
	}
	return kept
}
