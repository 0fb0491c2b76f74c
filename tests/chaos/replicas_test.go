//go:build chaos

package chaos

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/testenv"
	"oncelog/protocol"
)

// eventually fails the test unless check succeeds within the limit.
func (r *run) eventually(limit time.Duration, check func() error) {
	r.t.Helper()
	var err error
	if !testenv.Poll(limit, func() bool {
		err = check()
		return err == nil
	}) {
		r.t.Errorf("%s: after %v: %v", clock(), limit, err)
	}
}

// forPartitions returns the first error that check returns for a partition, internal or not.
func (r *run) forPartitions(check func(p kadm.PartitionDetail) error) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second)
	defer cancel()
	topics, err := r.admin.ListTopicsWithInternal(ctx)
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if err == nil {
			err = check(p)
			if err != nil {
				err = fmt.Errorf("%s-%d: %w", p.Topic, p.Partition, err)
			}
		}
	})
	return err
}

func (r *run) inSync(p kadm.PartitionDetail) error {
	if p.Leader < 0 || len(p.ISR) != len(r.cluster.Nodes) {
		return fmt.Errorf("leader %d, in sync %v", p.Leader, p.ISR)
	}
	return nil
}

// A batch summarizes one batch of a segment file.
type batch struct {
	last     int64
	epoch    int32
	producer int64
	crc      uint32
}

// equalLogs compares the segment files of all replicas. Each replica compacts an internal topic at
// its own pace, so there only the end and the headers of the batches in common must be equal.
func (r *run) equalLogs(p kadm.PartitionDetail) error {
	compacted := p.Topic == "__consumer_offsets" || p.Topic == "__transaction_state"
	var first []batch
	for i, n := range r.cluster.Nodes {
		dir := filepath.Join(n.Dir(), fmt.Sprint(p.Topic, "-", p.Partition))
		got, err := readLog(dir, compacted)
		if err != nil {
			return err
		}
		if i == 0 {
			first = got
		}
		if got[len(got)-1] != first[len(first)-1] || !compacted && len(got) != len(first) {
			return fmt.Errorf("node 1 ends with %+v after %d batches, node %d with %+v after %d",
				first[len(first)-1], len(first), n.ID(), got[len(got)-1], len(got))
		}
		for _, b := range got {
			at, found := slices.BinarySearchFunc(first, b, func(x, y batch) int {
				return int(x.last - y.last)
			})
			if found && first[at] != b || !found && !compacted {
				return fmt.Errorf("node %d has the batch %+v, and node 1 has not", n.ID(), b)
			}
		}
	}
	return nil
}

// readLog returns the batches of a replica, preceded by a sentinel for the empty log.
func readLog(dir string, compacted bool) ([]batch, error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, err
	}
	segments, _ := filepath.Glob(filepath.Join(dir, "*.log")) // sorted by offset
	batches := []batch{{last: -1}}
	for _, segment := range segments {
		data, err := os.ReadFile(segment)
		for err == nil && len(data) > 0 {
			var b protocol.Batch
			b, data, err = protocol.SplitBatch(data)
			if err != nil {
				break
			}
			h := b.Header()
			summary := batch{last: h.LastOffset(), epoch: h.LeaderEpoch, producer: h.ProducerID}
			if !compacted {
				summary.crc = crc32.ChecksumIEEE(b)
			}
			batches = append(batches, summary)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", segment, err)
		}
	}
	return batches, nil
}
