package kclient

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

func TestFetchInsideABrokerIsLimitedAfterDecompression(t *testing.T) {
	batch := func(bytes int) []byte {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{Codec: protocol.CodecZstd},
			[]protocol.Record{{Value: make([]byte, bytes)}})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	large := batch(maxSharedFetchBytes * 2 / 3)
	data := kmsg.FetchResponseTopicPartition{RecordBatches: append(large, large...)}
	if err := limitFetch(&data); err != nil || len(data.RecordBatches) != len(large) {
		t.Errorf("%d bytes are left of twice %d: %v", len(data.RecordBatches), len(large), err)
	}
	data.RecordBatches = batch(maxSharedFetchBytes)
	if limitFetch(&data) == nil {
		t.Error("a batch beyond the limit is accepted")
	}
}
