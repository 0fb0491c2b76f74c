package survey

import (
	"context"
	"errors"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LogDirs describes the log directories of one node.
type LogDirs struct {
	Cordoned  bool  // no working directory takes new replicas (KIP-1066)
	FreeBytes int64 // of the directories that do; -1 if unknown
	// TotalBytes is the size of those directories, or 0 if it is unknown.
	TotalBytes int64
	Replicas   map[TopicPartition]StoredReplica
}

// A StoredReplica is a replica on a node's disk.
type StoredReplica struct {
	Dir       string
	FutureDir string // where it is being moved on the same node, or ""
	Bytes     int64
}

// DescribeLogDirs returns a node's directories, with its replicas of the given partitions, which
// are sorted.
func DescribeLogDirs(
	ctx context.Context, node kmsg.Requestor, partitions []TopicPartition,
) (LogDirs, error) {
	req := &kmsg.DescribeLogDirsRequest{Version: 5, Topics: []kmsg.DescribeLogDirsRequestTopic{}}
	for topic, indexes := range topicRuns(partitions) {
		req.Topics = append(req.Topics,
			kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: indexes})
	}
	resp, err := req.RequestWith(ctx, node)
	if errors.Is(err, kerr.UnsupportedVersion) { // before Kafka 4.3
		req.Version = 4
		resp, err = req.RequestWith(ctx, node)
	}
	if err != nil {
		return LogDirs{}, err
	}
	d := LogDirs{FreeBytes: -1, Replicas: map[TopicPartition]StoredReplica{}}
	open := false
	for _, dir := range resp.Dirs {
		switch {
		case dir.ErrorCode != 0:
		case dir.IsCordoned:
			d.Cordoned = true
		default:
			open = true
			if dir.TotalBytes > 0 {
				d.FreeBytes = max(d.FreeBytes, 0) + dir.UsableBytes
				d.TotalBytes += dir.TotalBytes
			}
		}
		for _, t := range dir.Topics {
			for _, row := range t.Partitions {
				p := TopicPartition{t.Topic, row.Partition}
				r := d.Replicas[p]
				if row.IsFuture {
					r.FutureDir = dir.Dir
				} else {
					r.Dir = dir.Dir
					r.Bytes = row.Size
				}
				d.Replicas[p] = r
			}
		}
	}
	d.Cordoned = d.Cordoned && !open
	return d, CodeError(resp.ErrorCode, nil)
}

// MoveToLogDirs starts to move replicas of one node to other directories of it. It returns those
// that the node has refused.
func MoveToLogDirs(
	ctx context.Context, node kmsg.Requestor, dirs map[TopicPartition]string,
) (map[TopicPartition]error, error) {
	byDir := map[string][]TopicPartition{}
	for _, p := range sortedPartitions(dirs) {
		byDir[dirs[p]] = append(byDir[dirs[p]], p)
	}
	req := kmsg.AlterReplicaLogDirsRequest{Version: 2}
	for dir, partitions := range byDir {
		d := kmsg.AlterReplicaLogDirsRequestDir{Dir: dir}
		for topic, indexes := range topicRuns(partitions) {
			d.Topics = append(d.Topics,
				kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: topic, Partitions: indexes})
		}
		req.Dirs = append(req.Dirs, d)
	}
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		return nil, err
	}
	refused := map[TopicPartition]error{}
	for p := range dirs {
		refused[p] = errIncomplete
	}
	for _, t := range resp.Topics {
		for _, row := range t.Partitions {
			refused[TopicPartition{t.Topic, row.Partition}] = CodeError(row.ErrorCode, nil)
		}
	}
	maps.DeleteFunc(refused, func(_ TopicPartition, err error) bool { return err == nil })
	return refused, nil
}

// LogDirsOf calls [DescribeLogDirs] for each node of work.
func LogDirsOf(
	ctx context.Context, c Cluster, work map[int32][]TopicPartition,
) (map[int32]LogDirs, []Silence) {
	return Each(ctx, work,
		func(ctx context.Context, node int32, held []TopicPartition) (LogDirs, error) {
			return DescribeLogDirs(ctx, At(c, node), held)
		})
}
