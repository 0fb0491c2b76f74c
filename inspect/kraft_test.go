package inspect

import (
	"strings"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/protocol"
)

// Each record of the transaction is in its own segment.
func TestMetadataTransactionSpansSegments(t *testing.T) {
	// A record is the frame version, type and version, the fields, and the number of tags.
	const (
		begin = "\x01\x17\x00\x00"
		end   = "\x01\x18\x00\x00"
		abort = "\x01\x19\x00\x00"
	)
	topic := "\x01\x02\x00" + "\x02t" + strings.Repeat("i", 16) + "\x00"
	for last, want := range map[string]int{end: 1, abort: 0} {
		disk := vfs.NewMem()
		for i, value := range []string{begin, topic, last} {
			spec := protocol.BatchSpec{BaseOffset: int64(i)}
			b, err := protocol.AppendBatch(nil, spec, []protocol.Record{{Value: []byte(value)}})
			if err == nil {
				err = putFile(disk, log.FileName(spec.BaseOffset, log.ExtLog), b)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		k, err := readKafkaMetadata(disk, "/")
		if err != nil {
			t.Fatal(err)
		}
		if len(k.topics) != want {
			t.Errorf("last record %q: %d topics, want %d", last, len(k.topics), want)
		}
	}
}
