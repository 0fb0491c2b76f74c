package mirror

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/partition"
)

// A mirror compacts later than its source, so a compacted log may be above its retention.bytes only
// here. From the promotion on, retention would delete live keys before the cleaner has run.

const sizeSetting = "retention.bytes"

// sizeBehindFirst returns the size of a log without its oldest segment. Retention removes that
// segment if the result reaches the limit.
func sizeBehindFirst(replica *partition.Partition) (size int64) {
	f, _ := replica.Space().Footprint(time.Now()) // A replica that is offline reports that itself.
	for _, s := range f.Segments[min(1, len(f.Segments)):] {
		size += s.Size
	}
	return size
}

// liftSizeLimits makes a promotion remove the size limit of each such topic, and names the topic.
func (l *link) liftSizeLimits(polled *nodeStates, result *decision) (list notes) {
	largest := map[string]int64{}
	for _, c := range polled.copies() {
		if c.state != nil && !cluster.IsInternal(c.topic) {
			largest[c.topic] = max(largest[c.topic], c.Bytes)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(largest)) {
		t := polled.im.Topic(name)
		i := slices.IndexFunc(result.topics,
			func(m cluster.MirroredTopic) bool { return m.ID == t.ID })
		settings := polled.im.Config(kmsg.ConfigResourceTypeTopic, name)
		if i >= 0 {
			settings = result.topics[i].Configs
		}
		cfg := l.node.Config().Topic(settings)
		if !cfg.CleanupCompact || !cfg.CleanupDelete || cfg.RetentionBytes < 0 ||
			largest[name] < max(cfg.RetentionBytes, 1) ||
			slices.Contains(result.drop, keyOf(t.ID, 0).Topic) {
			continue
		}
		lifted := map[string]string{}
		maps.Copy(lifted, settings)
		lifted[sizeSetting] = "-1"
		if i >= 0 {
			result.topics = slices.Delete(result.topics, i, i+1)
		}
		result.topics = append(result.topics,
			cluster.MirroredTopic{Name: name, ID: t.ID, Configs: lifted})
		list.add(name, -1, fmt.Sprintf("it is not compacted as far as on the source, so its size "+
			"limit is removed here. Once it has shrunk, set %s=%d again", sizeSetting,
			cfg.RetentionBytes))
	}
	return list
}
