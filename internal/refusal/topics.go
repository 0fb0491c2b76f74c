package refusal

import (
	"path/filepath"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// DescribeTopics says which topics a node that ran alone has in dirs, because the cluster lacks
// what clients have written to them. It returns "" if there are none.
func DescribeTopics(fsys vfs.FS, dirs []string) string {
	var topics, places []string
	for _, dir := range dirs {
		found := topicsIn(fsys, dir)
		if found != nil {
			topics = append(topics, found...)
			places = append(places, dir)
		}
	}
	if topics == nil {
		return ""
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	return prose.Sprintf("clients may have written records that the cluster lacks to %s (%s) in %s",
		prose.Count(len(topics), "topic"), prose.Abridge(topics), strings.Join(places, " and "))
}

// Topics returns the topic of each partition in dirs.
func Topics(fsys vfs.FS, dirs []string) (topics []string) {
	for _, dir := range dirs {
		topics = append(topics, topicsIn(fsys, dir)...)
	}
	return topics
}

// topicsIn returns the topic of each partition in dir, also of those that can be undeleted.
func topicsIn(fsys vfs.FS, dir string) (topics []string) {
	entries, _ := fsys.ReadDir(dir) // the refusal matters more than this detail
	for _, e := range entries {
		if logdir.IsPartitionDir(fsys, dir, e) && !logdir.IsOtherDir(e.Name()) {
			topic, _, _, _ := logdir.ParseDirName(e.Name())
			topics = append(topics, topic)
		}
	}
	kept, _ := fsys.ReadDir(filepath.Join(dir, logdir.DeletedDir))
	for _, e := range kept {
		if topic, _, _, ok := logdir.ParseDirName(e.Name()); ok {
			topics = append(topics, topic)
		}
	}
	return topics
}
