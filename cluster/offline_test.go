package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReadImage returns the last image of a stopped controller, with or without a usable snapshot, and
// modifies no file.
func TestReadImage(t *testing.T) {
	dir := t.TempDir()
	if has, err := HasMetadata(dir); has || err != nil {
		t.Fatal(has, err)
	}
	if _, err := ReadImage(dir); err == nil {
		t.Fatal("ReadImage succeeded in an empty directory")
	}
	c := mustOpen(t, Options{Dir: dir})
	if _, err := c.Register(t.Context(), Registration{BrokerID: 1, ClusterID: "c"}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "b"} {
		mustAdopt(t, c, Adoption{NextProducerID: 7, Topics: []AdoptedTopic{{
			Name: name, ID: [16]byte{15: name[0]}, Configs: map[string]string{"retention.ms": "-1"},
			Partitions: []AdoptedPartition{{LeaderEpoch: 3}, {LeaderEpoch: 5}},
		}}})
		if name == "a" {
			if err := c.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
	}
	synctest.Test(t, func(t *testing.T) { // skips the lock timeout
		if _, err := ReadImage(dir); err == nil {
			t.Error("ReadImage succeeded while the controller was running")
		}
	})
	want := describe(c.Image())
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	before := listFiles(t, dir)
	im, err := ReadImage(dir)
	if err != nil {
		t.Fatal(err)
	}
	im.ControllerID = 1
	if describe(im) != want {
		t.Errorf("image\n%s\nwant\n%s", describe(im), want)
	}
	if after := listFiles(t, dir); after != before {
		t.Errorf("files were\n%s\nand are\n%s", before, after)
	}
	snapshots, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	if len(snapshots) != 1 {
		t.Fatal(snapshots)
	}
	if err := os.WriteFile(snapshots[0], []byte("damaged"), 0o644); err != nil {
		t.Fatal(err)
	}
	if im, warnings, err := Verify(dir); err != nil || len(warnings) != 1 || describe(im) != want {
		t.Error("Verify with a damaged snapshot:", warnings, err)
	}
}

func mustAdopt(t *testing.T, c *Controller, a Adoption) {
	t.Helper()
	if err := c.Adopt(t.Context(), a); err != nil {
		t.Fatal(err)
	}
}

// listFiles lists the files under dir with their modification times.
func listFiles(t *testing.T, dir string) (text string) {
	t.Helper()
	err := filepath.Walk(dir, func(name string, st os.FileInfo, err error) error {
		if err == nil && !st.IsDir() {
			text += name + " " + st.ModTime().String() + "\n"
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// Adopted topics keep their ids, configs and epochs. One invalid topic fails the entire adoption.
func TestAdopt(t *testing.T) {
	dir := t.TempDir()
	wanted := []AdoptedPartition{{4, [16]byte{7}}, {0, [16]byte{7}}, {9, [16]byte{8}}}
	c := mustOpen(t, Options{Dir: dir})
	mustAdopt(t, c, Adoption{ClusterID: "theirs", NextProducerID: 2000, Topics: []AdoptedTopic{
		{
			Name: "x.y", ID: [16]byte{1}, Configs: map[string]string{"cleanup.policy": "compact"},
			Partitions: wanted,
		},
	}})
	one := make([]AdoptedPartition, 1)
	for name, tt := range map[string]struct {
		topic AdoptedTopic
		want  error
	}{
		"duplicate name": {AdoptedTopic{Name: "x.y", ID: [16]byte{2}, Partitions: one},
			kerr.TopicAlreadyExists},
		"duplicate id": {AdoptedTopic{Name: "z", ID: [16]byte{1}, Partitions: one},
			kerr.TopicAlreadyExists},
		"colliding name": {AdoptedTopic{Name: "x_y", ID: [16]byte{2}, Partitions: one},
			kerr.InvalidTopicException},
		"invalid name": {AdoptedTopic{Name: "x/y", ID: [16]byte{2}, Partitions: one},
			kerr.InvalidTopicException},
		"invalid config": {AdoptedTopic{Name: "z", ID: [16]byte{2},
			Configs: map[string]string{"retention.ms": "x"}}, kerr.InvalidConfig},
	} {
		before := describe(c.Image())
		good := AdoptedTopic{Name: "good", ID: [16]byte{3}, Partitions: one}
		err := c.Adopt(t.Context(), Adoption{Topics: []AdoptedTopic{good, tt.topic}})
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: %v", name, err)
		}
		if after := describe(c.Image()); after != before {
			t.Errorf("%s: image\n%s\nwas\n%s", name, after, before)
		}
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	c = mustOpen(t, Options{Dir: dir})
	defer c.Close()
	_, err := c.Register(t.Context(), Registration{BrokerID: 1, ClusterID: "theirs"})
	if err != nil {
		t.Fatal(err)
	}
	im := c.Image()
	topic := im.Topic("x.y")
	if im.ClusterID != "theirs" || topic == nil || topic.ID != [16]byte{1} ||
		len(topic.Partitions) != 3 {
		t.Fatal(describe(im))
	}
	for i, want := range wanted {
		p := topic.Partitions[i]
		if p.LeaderEpoch < want.LeaderEpoch || p.Leader != 1 || p.Directories[0] != want.Directory {
			t.Errorf("partition %d: %+v", i, p)
		}
	}
	if got := im.Config(kmsg.ConfigResourceTypeTopic, "x.y"); got["cleanup.policy"] != "compact" {
		t.Error(got)
	}
	if next := im.NextProducerID(); next != 2000 {
		t.Errorf("the next producer id is %d", next)
	}
}
