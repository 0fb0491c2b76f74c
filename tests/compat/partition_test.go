package compat

import (
	"fmt"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/partition"
)

func Example_partition() {
	fs := vfs.NewMem()
	now := time.Now()
	cfg := settings()
	holding := must(partition.Hold(fs, []string{"/data"}, "", 1))["/data"]
	check(holding.Announce([]partition.Arrival{
		{Topic: "old", HighWatermark: 5, Cleaned: -1},
	}, true))
	check(holding.Release())
	fmt.Println(must(partition.ReadCheckpoint(fs, "/data/"+partition.HighWatermarkFile)))

	o := partition.Options{FS: fs, Dir: "/data", NodeID: 1, Config: cfg}
	o.TopicConfig = func(string) *config.Topic { return cfg.Topic(nil) }
	set := must(partition.OpenSet(o, now))
	p := must(set.Create("t", [16]byte{9}, 0, cfg.Topic(nil), now))
	check(p.Lead(4, []int32{1}, []int32{1}))
	must(p.Append(partition.AppendRequest{Batch: batch("a", "b"), ExpectEpoch: -1, Now: now}))
	check(set.Close())

	dir := "/data/" + partition.DirName("t", 0)
	fmt.Println(must(partition.ReadTopicID(fs, dir))[0], must(partition.ReadLeaderEpochs(fs, dir)))
	dirs := must(partition.OpenDirs(o, []string{"/data"}, now))
	defer dirs.Close()
	fmt.Println(dirs.Get("t", 0).Offsets().End, must(partition.ReadProperties(fs, "/data")).NodeID)
	// Output:
	// map[old-0:5]
	// 9 [{4 0}]
	// 2 1
}
