package server

import (
	"path"
	"syscall"
	"testing"
	"testing/synctest"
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

func TestVoterWithOnlyItsMetadataGivesUpNoLastCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "metadata.log.dir=/metadata")
		c.createTopic("lone", [][]int32{{3}})
		c.stop(3)
		if err := c.nodes[3].fs.RemoveAll(c.config(3).LogDirs()[0]); err != nil {
			t.Fatal(err)
		}
		expectRefusal(t, c.launch(3), "the only complete copy of lone-0: bring that back")
		consent := c.config(3).LogDirs()[0] + "/accept-lost-directory"
		if err := vfs.WriteFileAtomic(c.nodes[3].fs, consent, nil); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		c.awaitFullISR("lone")
		if ids, err := logdir.ReadGivenUp(c.nodes[3].fs, "/metadata"); len(ids) != 1 {
			t.Errorf("it has given up the directories %v: %v", ids, err)
		}
	})
}
