package protocol

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFingerprintIgnoresOnlyCompaction(t *testing.T) {
	var p kmsg.FetchRequestTopicPartition
	SetFingerprint(&p, FingerprintOf(BatchHeader{LastOffsetDelta: 1, NumRecords: 2, CRC: 1}))
	for other, differs := range map[BatchHeader]bool{
		{LastOffsetDelta: 1, NumRecords: 2, CRC: 1}:                          false,
		{LastOffsetDelta: 1, NumRecords: 2, CRC: 2}:                          true,
		{LastOffsetDelta: 1, NumRecords: 1, CRC: 2}:                          false,
		{LastOffsetDelta: 2, NumRecords: 1, CRC: 2}:                          true,
		{LastOffsetDelta: 1, NumRecords: 1, CRC: 2, ProducerID: 7}:           true,
		{LastOffsetDelta: 1, NumRecords: 2, CRC: 2, Attributes: attrHorizon}: false,
	} {
		if got := FingerprintIn(&p).Differs(FingerprintOf(other)); got != differs {
			t.Errorf("%+v differs: %t", other, got)
		}
	}
}
