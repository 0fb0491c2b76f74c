package server

import (
	"path"
	"syscall"
	"testing"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

// The controller would elect another replica over one that it takes for empty or damaged.
func TestReplicaThatCannotBeReadReportsAnUnknownLogEnd(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg, _, err := config.Load(config.LoadOptions{})
	must(err)
	topic := &cluster.Topic{Name: "t", ID: protocol.NewUUID()}
	for _, file := range []string{logdir.MetadataFile, "t-0"} {
		disk := vfs.NewMem()
		o := partition.Options{FS: disk, NodeID: 1, Config: cfg}
		replicas, err := partition.OpenLogDirs(o, []string{"/a"}, time.Now())
		must(err)
		must(replicas.Close())
		must(disk.MkdirAll("/a/t-0", 0o755))
		must(logdir.WriteTopicID(disk, "/a/t-0", topic.ID))
		must(vfs.ReplaceFile(disk, "/a/t-0/00000000000000000000.log", nil))
		o.FS = vfs.Inject(disk, func(op vfs.Op) error {
			if path.Base(op.Name) == file {
				return syscall.EIO
			}
			return nil
		})
		replicas, err = partition.OpenLogDirs(o, []string{"/a"}, time.Now())
		must(err)
		if end := logEndIn(replicas, topic, topic.ID, 0); end.Offset != cluster.UnknownOffset {
			t.Errorf("%s cannot be read, and the log ends at %d", file, end.Offset)
		}
		_ = replicas.Close() // It may report the offline replica.
	}
}
