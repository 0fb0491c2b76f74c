package dataapi

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/partition"
)

// DescribeLogDirs (35), versions 1 to 5.
//
// Behavior
//   - Lists each log directory by absolute path. Each replica has its size and its lag behind the
//     high watermark, which is 0 for a leader.
//   - An offline directory has KAFKA_STORAGE_ERROR and no replicas.
//   - A moving replica appears in both directories. The future replica has the size copied so far.
//   - A null topic list selects all replicas, and an empty list none. Duplicates, partitions
//     without a local replica, and topics left empty are omitted.
//   - Topics and partitions are sorted, where Kafka uses hash order.
//
// Version notes: v3 adds a top-level error (KIP-784). v4 adds the volume's total and usable bytes,
// or -1 if unknown (KIP-827). v5 adds IsCordoned (KIP-1066).

func (h *LogDirs) DescribeLogDirs(
	_ *network.Request, req *kmsg.DescribeLogDirsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	replicas := h.selectReplicas(req.Topics)
	moving := h.Replicas.Moves()
	for _, d := range h.Replicas.Directories() {
		dir := kmsg.NewDescribeLogDirsResponseDir()
		dir.Dir = d.Path
		if d.Err != nil {
			dir.ErrorCode = kerr.KafkaStorageError.Code
			resp.Dirs = append(resp.Dirs, dir)
			continue
		}
		if req.Version >= 4 {
			total, usable, err := h.FS.Usage(d.Path)
			if err != nil {
				dir.ErrorCode = kerr.KafkaStorageError.Code
			} else {
				dir.TotalBytes = total
				dir.UsableBytes = usable
			}
		}
		dir.IsCordoned = h.Config().Cordons(d.Path)
		dir.Topics = h.describeReplicas(d.ID, replicas, moving)
		resp.Dirs = append(resp.Dirs, dir)
	}
	return network.Respond(resp)
}

// selectReplicas returns the requested local replicas, sorted and without duplicates.
func (h *LogDirs) selectReplicas(topics []kmsg.DescribeLogDirsRequestTopic) []*partition.Partition {
	found := slices.Collect(h.Replicas.All())
	if topics != nil {
		found = nil
		for _, t := range topics {
			for _, index := range t.Partitions {
				if p := h.Replicas.Get(t.Topic, index); p != nil {
					found = append(found, p)
				}
			}
		}
	}
	slices.SortFunc(found, func(a, b *partition.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic(), b.Topic()), cmp.Compare(a.Index(), b.Index()))
	})
	return slices.Compact(found)
}

// describeReplicas describes those replicas, and their future replicas, that are in dir. replicas
// must be sorted by topic.
func (h *LogDirs) describeReplicas(
	dir [16]byte, replicas []*partition.Partition, moving []partition.Move,
) (topics []kmsg.DescribeLogDirsResponseDirTopic) {
	add := func(p *partition.Partition, size, lag int64, future bool) {
		if n := len(topics); n == 0 || topics[n-1].Topic != p.Topic() {
			topics = append(topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: p.Topic()})
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{
			Partition: p.Index(), Size: size, OffsetLag: max(lag, 0), IsFuture: future,
		})
	}
	for _, p := range replicas {
		o := p.Offsets()
		if h.Replicas.DirectoryOf(p) == dir {
			add(p, p.Size(), o.HW-o.End, false)
		}
		for _, m := range moving {
			if m.Partition == p && m.Directory == dir {
				add(p, m.Bytes, o.End-m.End, true)
			}
		}
	}
	return topics
}
