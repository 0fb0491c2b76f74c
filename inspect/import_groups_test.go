package inspect

import (
	"fmt"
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
