package inspect

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// The test appends ConfigRecords of a group to Kafka's metadata log: a valid one, one that is
// removed again, and an unknown one.
func TestImportTakesOverGroupSettings(t *testing.T) {
	m := newImportFixture(t, "metadata")
	text := func(s string) string { return string(rune(len(s)+1)) + s }
	var records []protocol.Record
	for _, setting := range []string{
		text("share.isolation.level") + text("read_committed"),
		text("share.delivery.count.limit") + text("3"), text("share.delivery.count.limit") + "\x00",
		text("unknown") + text("1"),
	} {
		records = append(records,
			protocol.Record{Value: []byte("\x01\x04\x00\x20" + text("g") + setting + "\x00")})
	}
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{BaseOffset: 1e6}, records)
	must(t, err)
	must(t, putFile(m.mem,
		"/kafka/metadata/"+logdir.KafkaMetadataDir+"/"+log.FileName(1e6, log.ExtLog), b))
	m.mustRun()
	image, err := cluster.ReadImage(m.o.MetadataDir)
	must(t, err)
	got := fmt.Sprint(image.Config(kmsg.ConfigResourceTypeGroupConfig, "g"))
	if got != "map[share.isolation.level:read_committed]" {
		t.Errorf("settings %s\n%s", got, m.output)
	}
}

// Share state is pruned by its coordinator. Compaction or retention would lose acknowledgements.
func TestImportConfiguresShareState(t *testing.T) {
	m := newImportFixture(t, "coordinators")
	m.o.Partial = true
	m.o.TopicConfigs = map[string]string{"retention.ms": "1000"}
	m.o.Config = nodeConfig(t, "share.coordinator.state.topic.num.partitions=44")
	if _, err := m.run(); !errors.Is(err, ErrImport) ||
		!strings.Contains(err.Error(), "share.coordinator.state.topic.num.partitions is 44") {
		t.Errorf("with too few partitions: %v", err)
	}
	m.o.Config = nodeConfig(t, "share.coordinator.state.topic.num.partitions=47",
		"share.coordinator.state.topic.segment.bytes=2000000")
	m.mustRun()
	image, err := cluster.ReadImage(m.o.MetadataDir)
	must(t, err)
	got := fmt.Sprint(len(image.Topic(cluster.ShareGroupState).Partitions), " ",
		formatConfigs(image.Config(kmsg.ConfigResourceTypeTopic, cluster.ShareGroupState)))
	const want = "47 cleanup.policy=delete compression.type=producer retention.ms=-1 " +
		"segment.bytes=2000000"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
