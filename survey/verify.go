package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sleep"
	"oncelog/protocol/report"
)

const (
	// verifyAttempts covers a change of leaders or of the log start offset, and a confirmation.
	verifyAttempts = 4
	verifyBackoff  = 500 * time.Millisecond
	// progressSteps is the resolution of the progress within one partition.
	progressSteps = 1000
)

// VerifyOptions configure [Verify].
type VerifyOptions struct {
	Topics         []string                // nil for all
	BytesPerSecond int64                   // of all reads together; 0 for no limit
	Repair         bool                    // copy a replica again if it alone differs
	Progress       func(done, total int64) // may be nil
}

// A Verification is the result of comparing replicas.
type Verification struct {
	Equal        int   `json:"equalPartitions"`
	Unreplicated int   `json:"unreplicatedPartitions"`
	Bytes        int64 `json:"bytesRead"`
	// Faults lists the other partitions: those that differ or were not compared in full.
	Faults []PartitionFault `json:"faults"`
}

// A PartitionFault is a partition whose replicas differ, or could not all be compared.
type PartitionFault struct {
	TopicPartition
	Count       int64        `json:"differenceCount"`
	Differences []Difference `json:"differences"` // the first maxDifferences
	// Odd is the replica that all differences are on, if at least two others agree. Else it is -1.
	Odd   int32  `json:"oddNode"`
	Error string `json:"error,omitempty"` // why a replica was left out, or the comparison failed
	// Repairing means that the odd replica is being copied again. RepairError is why it is not.
	Repairing   bool   `json:"repairing"`
	RepairError string `json:"repairError,omitempty"`
}

// A Difference is a result that a read_committed consumer would get from only some replicas.
type Difference struct {
	Kind   string           `json:"kind"` // last-stable-offset, record or key
	Offset int64            `json:"offset"`
	Key    []byte           `json:"key,omitempty"` // for the kind key; at most maxShownKey bytes
	Served map[int32]string `json:"served"`        // by node, in words
}

// Verify compares what the in-sync replicas of each partition would serve to a read_committed
// consumer: the last stable offset, and each record or, in a compacted topic, each key's last
// value. Offsets below the highest log start offset are left out. Clients may keep running.
func Verify(ctx context.Context, c Cluster, o VerifyOptions) (*Verification, error) {
	c, _ = AvoidSuspects(ctx, c)
	topics, err := topicsToVerify(ctx, c, o.Topics)
	if err != nil {
		return nil, err
	}
	noteReassignments(ctx, c, topics)
	var done, total int64
	for _, t := range topics {
		total += int64(t.Partitions) * progressSteps
	}
	r := &replicaReader{cluster: c, rate: o.BytesPerSecond}
	progress := func(steps int64) {
		if o.Progress != nil {
			o.Progress(done+steps, total)
		}
	}
	v := &Verification{Faults: []PartitionFault{}}
	for _, t := range topics {
		for _, row := range t.rows {
			p := comparison{reader: r, progress: progress}
			p.TopicPartition = TopicPartition{t.Name, row.Partition}
			if len(t.comparable(row)) == 1 {
				v.Unreplicated++
			} else if fault := p.verify(ctx, t); fault.Count == 0 && fault.Error == "" {
				v.Equal++
			} else {
				if o.Repair && fault.Odd >= 0 {
					fault.repair(ctx, c)
				}
				v.Faults = append(v.Faults, fault)
			}
			done += progressSteps
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			progress(0)
		}
	}
	slices.SortFunc(v.Faults, func(a, b PartitionFault) int { return a.Compare(b.TopicPartition) })
	v.Bytes = r.bytes
	return v, nil
}

func topicsToVerify(ctx context.Context, c Cluster, names []string) (topics []Topic, err error) {
	if len(names) == 0 {
		topics, err = ListTopics(ctx, c)
		if err == nil && len(topics) == 0 {
			err = errors.New("the cluster has no topic that the user may describe")
		}
		return topics, err
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		t, err := FindTopic(ctx, c, name)
		if err != nil {
			return nil, err
		}
		topics = append(topics, t)
	}
	return topics, nil
}

// verify reports a difference only if a second comparison begins with the same one, because
// compaction may remove a tombstone just before the reader gets to it.
func (c *comparison) verify(ctx context.Context, t Topic) PartitionFault {
	first := int64(-1) // the offset of the previous comparison's first difference
	for attempts := 1; ; attempts++ {
		c.PartitionFault = PartitionFault{
			TopicPartition: c.TopicPartition, Differences: []Difference{}, Odd: -1,
		}
		err := c.attempt(ctx, t)
		switch transient := kerr.IsRetriable(err) || errors.Is(err, kerr.OffsetOutOfRange); {
		case err == nil && (c.Count == 0 || c.Differences[0].Offset == first):
			return c.PartitionFault
		case err == nil && attempts == verifyAttempts:
			c.Odd = -1
			c.Error = "each pass found other differences"
			return c.PartitionFault
		case err == nil:
			first = c.Differences[0].Offset
		case attempts == verifyAttempts || !transient:
			c.Odd = -1
			c.Error = err.Error()
			return c.PartitionFault
		default:
			sleep.For(ctx, verifyBackoff)
		}
		if fresh, err := FindTopic(ctx, c.reader.cluster, t.Name); err == nil {
			one := []Topic{fresh}
			noteReassignments(ctx, c.reader.cluster, one)
			t = one[0]
		}
	}
}

// comparable returns the replicas of a partition, without those that a reassignment is still
// copying.
func (t Topic) comparable(row kmsg.MetadataResponseTopicPartition) []int32 {
	adding := t.moves[TopicPartition{t.Name, row.Partition}].Adding
	return without(row.Replicas, without(adding, row.ISR))
}

func (c *comparison) attempt(ctx context.Context, t Topic) error {
	c.nodes = nil
	for _, row := range t.rows {
		if row.Partition != c.Partition {
			continue
		}
		c.nodes = slices.Sorted(slices.Values(row.ISR))
		c.leader = row.Leader
		for _, id := range t.comparable(row) {
			if !slices.Contains(row.ISR, id) {
				c.Error = fmt.Sprintf("node %d is not in sync", id)
			}
		}
	}
	if c.leader < 0 {
		return kerr.LeaderNotAvailable
	}
	if len(c.nodes) < 2 {
		c.Error = "fewer than two replicas are in sync"
		return nil
	}
	settings, err := TopicSettings(ctx, c.reader.cluster, t.Name)
	if err != nil {
		return err
	}
	return c.compare(ctx, slices.ContainsFunc(settings, func(s Setting) bool {
		return s.Name == "cleanup.policy" && strings.Contains(s.Value, "compact")
	}))
}

func (f *PartitionFault) repair(ctx context.Context, c Cluster) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeoutMillis*time.Millisecond)
	defer cancel()
	refused, err := MoveToLogDirs(ctx, At(c, f.Odd),
		map[TopicPartition]string{f.TopicPartition: report.CopyAgain})
	err = cmp.Or(err, refused[f.TopicPartition])
	switch {
	case err == nil:
		f.Repairing = true
	case errors.Is(err, kerr.LogDirNotFound):
		f.RepairError = "the node runs a release that cannot do that: upgrade it"
	default:
		f.RepairError = err.Error()
	}
}
