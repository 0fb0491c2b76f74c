package partition

import (
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

func TestTopicThatBeginsWithADotSurvivesARestart(t *testing.T) {
	disk := vfs.NewMem()
	open := func() *LogDirs {
		o := Options{FS: disk, NodeID: 1, Config: brokerConfig(t)}
		d, err := OpenLogDirs(o, []string{"/a"}, start)
		must(t, err)
		return d
	}
	d := open()
	p, err := d.Create(d.IDs()[0], ".x", protocol.UUID{1}, 0, topicConfig(t), start)
	must(t, err)
	mustCopy(t, follow(t, p, 1), batchesAt(t, 1, 0, 2), 4)
	must(t, d.Close())
	must(t, disk.MkdirAll("/a/.Trash-1000", 0o755))

	d = open()
	defer d.Close()
	if p := d.Get(".x", 0); p == nil || p.Offsets().End != 4 {
		t.Errorf("the partition is %v", p)
	}
	if _, err := disk.Stat("/a/.Trash-1000"); err != nil || d.Get(".Trash", 1000) != nil {
		t.Errorf("another program's directory counts as a partition: %v", err)
	}
}
