package partition

import (
	"errors"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
)

// The message for a wrong timestamp type quotes a record's sizes without holding the record.
func TestRejectionDoesNotBufferRecords(t *testing.T) {
	const size = 8 << 20
	b, err := protocol.AppendBatch(nil,
		protocol.BatchSpec{Codec: protocol.CodecSnappy, ProducerID: -1, LogAppendTime: true},
		[]protocol.Record{{Value: make([]byte, size)}})
	if err != nil {
		t.Fatal(err)
	}
	v := batchValidator{cfg: brokerConfig(t, "log.message.timestamp.type=LogAppendTime").Topic(nil)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err = v.validate(b, new([]byte))
	runtime.ReadMemStats(&after)
	used := after.TotalAlloc - before.TotalAlloc
	if !errors.Is(err, kerr.InvalidTimestamp) || used >= size {
		t.Errorf("allocated %d bytes for: %v", used, err)
	}
}
