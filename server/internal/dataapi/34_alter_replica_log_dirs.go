package dataapi

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// AlterReplicaLogDirs (34), versions 1 and 2.
//
// Behavior
//   - Moves replicas to a log directory, identified by the absolute path from DescribeLogDirs.
//   - The errors, in order of precedence, are LOG_DIR_NOT_FOUND, KAFKA_STORAGE_ERROR for an offline
//     directory, INVALID_REPLICA_ASSIGNMENT for a cordoned one, UNKNOWN_TOPIC_OR_PARTITION, and
//     REPLICA_NOT_AVAILABLE for an offline replica.
//   - Success means that the move is queued. DescribeLogDirs shows the copy in progress. To
//     clients, the end of the move looks like a leader change.
//   - If a partition is listed twice, its last directory wins and it gets one result.
//   - The directory report.CopyAgain replaces the replica with a new copy. It returns
//     NOT_ENOUGH_REPLICAS unless two other replicas are in sync.
//
// Version notes: v2 is flexible.
//
// Where we differ: the partition is briefly leaderless when the copy takes over, and a shutdown
// abandons the move. Kafka switches without a gap and resumes after a restart.

func (h *LogDirs) AlterReplicaLogDirs(
	_ *network.Request, req *kmsg.AlterReplicaLogDirsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	var positions handler.TopicIndex
	targets := make(map[handler.PartitionKey]string) // destination path
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			for _, index := range t.Partitions {
				at, found := positions.Position(t.Topic, [16]byte{}, len(resp.Topics))
				if !found {
					resp.Topics = append(resp.Topics,
						kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic})
				}
				to := handler.KeyOf(t.Topic, index)
				if _, duplicate := targets[to]; !duplicate {
					resp.Topics[at].Partitions = append(resp.Topics[at].Partitions,
						kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: index})
				}
				targets[to] = dir.Dir
			}
		}
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			target := targets[handler.KeyOf(t.Topic, p.Partition)]
			p.ErrorCode = handler.ErrorCode(h.moveReplica(target, t.Topic, p.Partition))
		}
	}
	return network.Respond(resp)
}

// moveReplica queues the move of a replica to the log directory with the given absolute path.
func (h *LogDirs) moveReplica(path, topic string, index int32) error {
	if path == report.CopyAgain {
		return h.copyAgain(topic, index)
	}
	if len(topic)+len(strconv.Itoa(int(index))) > maxMovedNameLen {
		return kerr.InvalidTopicException
	}
	dirs := h.Replicas.Directories()
	i := slices.IndexFunc(dirs, func(d partition.Directory) bool { return d.Path == path })
	if i < 0 {
		return kerr.LogDirNotFound
	}
	if dirs[i].Err != nil {
		return kerr.KafkaStorageError
	}
	if h.Config().Cordons(path) {
		return kerr.InvalidReplicaAssignment
	}
	name := handler.KeyOf(topic, index)
	p := h.Replicas.Get(name.Topic, name.Index)
	if (p == nil || p.Err() != nil) && !h.Mover.inProgress(name) {
		if t := h.Image().Topic(topic); !handler.HasPartition(t, index) {
			return kerr.UnknownTopicOrPartition
		}
		return kerr.ReplicaNotAvailable
	}
	h.Mover.enqueue(name, dirs[i].ID)
	return nil
}

// copyAgain records that this node's replica is to be replaced. The reconciler then does that.
func (h *LogDirs) copyAgain(topic string, index int32) error {
	t := h.Image().Topic(topic)
	if !handler.HasPartition(t, index) {
		return kerr.UnknownTopicOrPartition
	}
	p := &t.Partitions[index]
	others := slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool { return id == h.NodeID })
	switch {
	case !slices.Contains(p.Replicas, h.NodeID):
		return kerr.ReplicaNotAvailable
	case len(others) < 2:
		return kerr.NotEnoughReplicas
	}
	return h.Mover.Assign([]cluster.Placement{
		{TopicID: t.ID, Index: index, Directory: cluster.DiscardedDirectory},
	})
}

// maxMovedNameLen limits the combined length of a topic name and a partition number. The directory
// name of the copy, which includes a UUID as in Kafka, must fit in 255 bytes.
const maxMovedNameLen = 255 - len("-.0123456789abcdef0123456789abcdef-future")
